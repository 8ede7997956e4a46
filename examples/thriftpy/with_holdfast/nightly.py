"""Refills the stock. Every host starts this job at night, and the holder of the lock is the leader.

The other hosts wait and take over if the leader dies. If the leader has finished, their plan is empty.
"""

from holdfast_client import HoldfastError, check_fence
from holdfast_client.client import Client

from shop import open_pool, port_of, stock


def refill(pool, lock):
    with pool.connection() as db:
        # Fence the read too, or a former leader could still write between this read and our write.
        check_fence(db, lock.name, lock.token, lock.holder)
        levels = stock.read_levels(db)
    plan = stock.plan_purchases(levels)
    with pool.connection() as db:
        check_fence(db, lock.name, lock.token, lock.holder)
        stock.purchase(db, plan)
    print(f"made {len(plan)} purchases")


if __name__ == "__main__":
    with open_pool("stock") as pool, Client("127.0.0.1", port_of("orders")) as holdfast:
        try:
            with holdfast.lock("refill", ttl_ms=3_000, wait_timeout_ms=3_600_000) as lock:
                refill(pool, lock)
        except HoldfastError as error:
            if error.code not in ("STALE_FENCE", "LOCK_LOST"):
                raise
            print(f"stopped with {error}")

"""Refills the stock. Every host starts this job at night, and one is elected as the leader.

The other hosts wait and take over if the leader dies. If the leader has finished, their plan is empty.
"""

import os

from holdfast_client import LockLostError, StaleFenceError, check_fence
from holdfast_client.client import Client

from shop import open_pool, port_of, stock


def refill(pool, term):
    with pool.connection() as db:
        # Fence the read too, or a former leader could still write between this read and our write.
        check_fence(db, term)
        levels = stock.read_levels(db)
    plan = stock.plan_purchases(levels)
    with pool.connection() as db:
        check_fence(db, term)
        stock.purchase(db, plan)
    print(f"made {len(plan)} purchases")


if __name__ == "__main__":
    token = os.environ["SHOP_TOKEN"]
    with open_pool("stock") as pool, Client("127.0.0.1", port_of("orders"), token=token) as holdfast:
        try:
            with holdfast.elect("refill", ttl_ms=3_000) as term:
                refill(pool, term)
        except (StaleFenceError, LockLostError) as error:
            print(f"stopped with {error.code}")

"""Refills the stock. Every host starts this job at night, and one is elected as the leader.

The other hosts wait and take over if the leader dies. If the leader has finished, their plan is empty. If it
was only paused, its purchase is rejected, because the client fences the writes through `pool`.
"""

import os

from holdfast_client import LockLostError, StaleFenceError
from holdfast_client.client import Client
from psycopg_pool import ConnectionPool

from shop import open_pool, port_of, stock


def refill(pool: ConnectionPool) -> None:
    with pool.connection() as db:
        levels = stock.read_levels(db)
    plan = stock.plan_purchases(levels)
    with pool.connection() as db:
        stock.purchase(db, plan)
    print(f"made {len(plan)} purchases")


if __name__ == "__main__":
    token = os.environ["SHOP_TOKEN"]
    with (
        open_pool("stock") as pool,
        Client("127.0.0.1", port_of("orders"), token=token, fence=pool) as holdfast,
    ):
        try:
            with holdfast.elect("refill", ttl_ms=3_000):
                refill(pool)
        except (StaleFenceError, LockLostError) as error:
            print(f"stopped with {error.code}")

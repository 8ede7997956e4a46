"""Refills the stock. The holder of a lease is the leader, and the lease is much longer than the job."""

import time

from psycopg_pool import ConnectionPool

from shop import open_pool, stock


def try_acquire(pool: ConnectionPool) -> bool:
    with pool.connection() as db:
        acquired = db.execute(
            "insert into leases values ('refill', now() + interval '3 seconds') on conflict (name)"
            " do update set expires_at = excluded.expires_at where leases.expires_at < now()"
        )
        return acquired.rowcount == 1


def refill(pool: ConnectionPool) -> None:
    with pool.connection() as db:
        levels = stock.read_levels(db)
    plan = stock.plan_purchases(levels)
    with pool.connection() as db:
        stock.purchase(db, plan)
    print(f"made {len(plan)} purchases")


if __name__ == "__main__":
    with open_pool("stock") as pool:
        while not try_acquire(pool):
            time.sleep(0.2)
        refill(pool)

"""Kills a process at the worst moment: a write commits, but its caller never receives the reply.

A deferred trigger makes the COMMIT wait for an advisory lock. The demo holds that lock until the process is
dead. So the services need no hooks, and the result does not depend on the speed of the machine.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

import psycopg

from shop import database_of

from .system import System, wait_for


class Kill(NamedTuple):
    victim: str
    moment: str
    database: str
    write: str


KILLS = [
    Kill("stock", "a reservation", "stock", "insert on reservations"),
    Kill("accounts", "a confirm", "accounts", "update on transfers"),
    Kill("shipping", "a shipment", "shipping", "insert on shipments"),
    Kill("orders", "a shipment", "shipping", "insert on shipments"),
    Kill("accounts", "a try", "accounts", "insert on transfers"),
    Kill("accounts", "a cancel", "accounts", "delete on transfers"),
    Kill("stock", "a compensation", "stock", "delete on reservations"),
    Kill("orders", "a cancel", "accounts", "delete on transfers"),
]


@contextmanager
def killing(system: System, kill: Kill) -> Iterator[None]:
    """Kills a process during the first matching COMMIT, and restarts it.

    Start the orders inside the `with` block.
    """
    lock = KILLS.index(kill)
    with psycopg.connect(database_of(kill.database), autocommit=True) as db:
        db.execute(
            f"""create function wait_{lock}() returns trigger language plpgsql
                as 'begin perform pg_advisory_xact_lock_shared({lock}); return null; end';
            create constraint trigger wait_{lock} after {kill.write} initially deferred
                for each row execute function wait_{lock}();
            select pg_advisory_lock({lock})"""
        )
        yield
        blocked = "select 1 from pg_stat_activity where pg_backend_pid() = any(pg_blocking_pids(pid))"
        wait_for(kill.moment, lambda: db.execute(blocked).fetchone())
        system.kill(kill.victim)
    is_server = (system.version, kill.victim) == ("with_holdfast", "orders")
    print(f"  kill -9 {'holdfast serve' if is_server else kill.victim} while {kill.moment} commits")
    system.launch(kill.victim)

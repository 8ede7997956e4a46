"""`cpu.py URL COUNT` prints the CPU time of Holdfast's calls and of hand-written code, in microseconds.

Each call is a whole transaction on a pool of psycopg, with one write of the application. The hand-written
code is what a careful team would write for the same purpose: it has no savepoint, and checks no argument.
"""

import hashlib
import json
import sys
import time
from collections.abc import Callable
from typing import Any
from uuid import uuid4

from psycopg import Connection
from psycopg_pool import ConnectionPool

from holdfast_client import UNAUTHENTICATED, Service, StepCall, migrate, once, publish

ORDER = {"id": "order-1", "customer": "ada", "cents": 1_990, "items": ["lamp", "desk"]}
TURNS = 10

pool = ConnectionPool(sys.argv[1], min_size=1, open=True)
service = Service("stock", pool.connection, token=UNAUTHENTICATED)


def reserve(db: Connection[Any], order: dict[str, Any], *_: object) -> dict[str, Any]:
    db.execute("insert into reservation values (%s)", [order["id"]])
    return {"id": order["id"], "state": "reserved"}


def once_by_hand(key: str) -> None:
    digest = hashlib.sha256(json.dumps(ORDER, sort_keys=True).encode()).hexdigest()
    with pool.connection() as db:
        if db.execute(
            "insert into request values ('ada', %s, %s) on conflict do nothing", [key, digest]
        ).rowcount:
            result = json.dumps(reserve(db, ORDER))
            db.execute("update request set result = %s where scope = 'ada' and key = %s", [result, key])


def once_with_holdfast(key: str) -> None:
    with pool.connection() as db:
        once(db, key, lambda: reserve(db, ORDER), scope="ada", input=ORDER)


def publish_by_hand(key: str) -> None:
    with pool.connection() as db:
        reserve(db, ORDER)
        payload = json.dumps({"type": "placed", "data": ORDER})
        db.execute("insert into outbox values (%s, 'orders', %s, %s)", [str(uuid4()), key, payload])


def publish_with_holdfast(key: str) -> None:
    with pool.connection() as db:
        reserve(db, ORDER)
        publish(db, "orders", "placed", ORDER, key=key)


def step_by_hand(saga: str) -> None:
    with pool.connection() as db:
        if db.execute(
            "insert into request values (%s, 'reserve/do') on conflict do nothing", [saga]
        ).rowcount:
            result = json.dumps(reserve(db, ORDER))
            db.execute(
                "update request set result = %s where scope = %s and key = 'reserve/do'", [result, saga]
            )


def step_with_holdfast(saga: str) -> None:
    service.run_step("reserve", StepCall(saga, "reserve", "do", 1), ORDER)


CALLS = {
    "once": {"hand-written": once_by_hand, "holdfast": once_with_holdfast},
    "publish": {"hand-written": publish_by_hand, "holdfast": publish_with_holdfast},
    "step": {"hand-written": step_by_hand, "holdfast": step_with_holdfast},
}


def microseconds_of(call: Callable[[str], None], count: int) -> float:
    keys = [str(uuid4()) for _ in range(count)]
    began = time.process_time()
    for key in keys:
        call(key)
    return (time.process_time() - began) * 1e6 / count


def measure(count: int) -> dict[str, dict[str, float]]:
    """The ways take turns, so that a change in the machine's speed affects both. The first turn warms up."""
    times = {name: dict.fromkeys(ways, 0.0) for name, ways in CALLS.items()}
    for turn in range(TURNS + 1):
        for name, ways in CALLS.items():
            for way, call in ways.items():
                time_of_turn = microseconds_of(call, max(10, count // TURNS))
                times[name][way] += time_of_turn / TURNS if turn > 0 else 0
    return times


with Connection.connect(sys.argv[1], autocommit=True) as db:
    migrate(db)
    db.execute(
        """create table if not exists reservation (id text);
        create table if not exists request (
            scope text, key text, digest text, result text, primary key (scope, key));
        create table if not exists outbox (
            id text, topic text, key text, payload text, n bigserial primary key)"""
    )
service.step("reserve")(reserve)
if __name__ == "__main__":
    with pool:
        print(json.dumps(measure(int(sys.argv[2]))))

"""`calls.py URL CALL COUNT` makes a call of Holdfast COUNT times, each in a transaction of its own."""

import sys
from uuid import uuid4

import psycopg

from holdfast_client import Event, NewEvent, handle, once, publish_many

url, call, count = sys.argv[1:]
db = psycopg.connect(url)


def write(*_: object) -> None:
    db.execute("insert into effect values (1)")


CALLS = {
    "once": lambda: once(db, uuid4(), write, scope="ann"),
    "handle": lambda: handle(db, Event("orders", "sent", 1, str(uuid4())), write, consumer="mail"),
    "publish_many": lambda: publish_many(db, "orders", [NewEvent("sent", n, key="k") for n in range(200)]),
}
for _ in range(int(count)):
    CALLS[call]()
    db.commit()

"""Places orders from Python, until the process is killed. An order whose commit fails is not repeated."""

import itertools
import random
import sys
import time
import uuid

import psycopg

from holdfast_client import UnavailableError, start_work

url, seed = sys.argv[1:]
dice = random.Random(seed)
for number in itertools.count():
    time.sleep(dice.random())
    kind = dice.choice(["bill", "checkout"])
    id, placed = f"order-python-{number}", uuid.uuid4().hex[:8]
    try:
        with psycopg.connect(url) as connection:
            for step, value in [("order", kind), ("placed", placed)]:
                connection.execute("insert into effect (subject, step, value) values (%s, %s, %s)", [id, step, value])
            start_work(connection, kind, {"id": id, "placed": placed, "key": "", "fails": dice.random() < 0.4}, id=id)
    except (UnavailableError, psycopg.OperationalError, psycopg.errors.ReadOnlySqlTransaction):
        pass  # the database is failing over

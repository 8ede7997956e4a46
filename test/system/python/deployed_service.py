"""One process of rolling-deploy.fault.test.ts. It serves steps and events, and places the orders of customers.

Version 2 adds the step `insure` and the event `insured`, and uses both at once, also in the other service.
"""

import logging
import socket
import sys
import threading
import time
import uuid
from itertools import count

from holdfast_client import UNAUTHENTICATED, Service, Step, StepRefusedError, Tcc, publish, submit
from holdfast_client.thrift import extend
from psycopg_pool import ConnectionPool
from thriftpy2.rpc import make_server

NAME, URL, VERSION = sys.argv[1], sys.argv[2], int(sys.argv[3])
EVENTS = ["placed", "insured", "noted"] if VERSION == 2 else ["placed", "noted"]
pool = ConnectionPool(URL, min_size=1, max_size=4, open=True)
service = Service(NAME, pool.connection, token=UNAUTHENTICATED)


def recording(action):
    def work(db, order, context):
        if action == "close" and order["isRefused"]:
            raise StepRefusedError("no")
        db.execute("insert into effect values (%s, 'steps', %s)", [order["id"], f"{action}:{context.phase}"])

    return work


def record_event(db, event):
    db.execute("insert into effect values (%s, %s, %s)", [event.key, event.topic, event.type])


hold = service.tcc("hold")(recording("hold"))
hold.confirm(recording("hold")), hold.cancel(recording("hold"))
for action in ["close", "insure"][:VERSION]:
    service.step(action)(recording(action)).compensate(recording(action))
for type in EVENTS:
    service.on("orders", type)(record_event)
for type in ("completed", "failed", "cancelled"):
    service.on("ends", type)(record_event)


def place(db, order):
    db.execute("insert into placed values (%s, %s, %s)", [order["id"], VERSION, order["isRefused"]])
    actions = [(Tcc, "hold"), *([(Step, "insure")] if VERSION == 2 else []), (Step, "close")]
    steps = [kind(name, action, order) for kind, action in actions for name in ("stock", "billing")]
    submit(db, steps, id=order["id"], publish_to="ends")
    for type in EVENTS:
        publish(db, "orders", type, None, key=order["id"])


def place_orders():
    for n in count():
        with pool.connection() as db:
            if db.execute("update customers set waiting = waiting - 1 where waiting > 0").rowcount:
                place(db, {"id": str(uuid.uuid4()), "isRefused": n % 3 == 1})
        time.sleep(0.1)


logging.disable()
with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
threading.Thread(target=make_server(*extend(service), "127.0.0.1", port).serve, daemon=True).start()
while socket.socket().connect_ex(("127.0.0.1", port)) != 0:
    time.sleep(0.01)
print(port, flush=True)
place_orders()

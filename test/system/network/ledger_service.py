"""The Python service of the network tests. Given the address of `holdfast serve`, it also runs a saga for each request."""

import sys
import threading
import time

from holdfast_client import UNAUTHENTICATED, HoldfastError, Service, Step
from holdfast_client.client import Client
from holdfast_client.thrift import extend
from psycopg_pool import ConnectionPool
from thriftpy2.rpc import make_server

URL, PORT, *SERVE = sys.argv[1:]

# The settings of docs/failures/network-failures.md.
TIMEOUTS = {"connect_timeout": 10, "tcp_user_timeout": 15_000, "keepalives_idle": 10, "keepalives_interval": 5}
pool = ConnectionPool(URL, kwargs=TIMEOUTS, open=True)
service = Service("ledger", pool.connection, token=UNAUTHENTICATED)


@service.step("record")
def record(db, n, context):
    db.execute("insert into effect (kind, n) values ('step', %s)", [n])


@record.compensate
def compensate(db, n, context):
    db.execute("insert into effect (kind, n) values ('compensation', %s)", [n])


@service.on("tickets", "placed")
def placed(db, event):
    db.execute("insert into effect (kind, n) values ('event', %s)", [event.data])


def run_saga(client, n):
    while True:
        try:
            return client.run([Step("ledger", "record", n)], id=f"order-{n}")
        except HoldfastError:
            time.sleep(1)


def follow_requests(host, port):
    client = Client(host, int(port))
    seen = set()
    while True:
        with pool.connection() as db:
            requests = {n for (n,) in db.execute("select n from effect where kind = 'request'")}
        for n in requests - seen:
            threading.Thread(target=run_saga, args=(client, n), daemon=True).start()
        seen = requests
        time.sleep(0.5)


if SERVE:
    threading.Thread(target=follow_requests, args=SERVE, daemon=True).start()
make_server(*extend(service), "127.0.0.1", int(PORT), client_timeout=None).serve()

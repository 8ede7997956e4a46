"""Calls with retries, and idempotency keys that make the retries safe."""

import time
from contextlib import closing

from thriftpy2.rpc import make_client, make_server
from thriftpy2.transport import TTransportException

from shop import idl, port_of

RETRY_SECONDS = 60


def serve(name, handler):
    make_server(getattr(idl, name.title()), handler, "127.0.0.1", port_of(name)).serve()


def call(name, method, *arguments):
    """Retries on a new connection while the service is unavailable."""
    service = getattr(idl, name.title())
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        try:
            client = make_client(service, "127.0.0.1", port_of(name), timeout=60_000)
            with closing(client):
                return getattr(client, method)(*arguments)
        except TTransportException, OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def once(pool, work):
    """Returns a Thrift method that runs `work` in a transaction, once for each order."""

    def method(order):
        key = f"{order.id}/{work.__name__}"
        with pool.connection() as db:
            if db.execute("insert into requests values (%s) on conflict do nothing", [key]).rowcount == 1:
                db.execute("update requests set result = %s where key = %s", [work(db, vars(order)), key])
            return db.execute("select result from requests where key = %s", [key]).fetchone()[0]

    return method

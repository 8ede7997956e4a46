"""Calls with retries, and idempotency keys that make the retries safe."""

import json
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

from psycopg_pool import ConnectionPool
from thriftpy2.rpc import make_client, make_server
from thriftpy2.transport import TTransportException

from shop import Db, idl, port_of

RETRY_SECONDS = 60


def serve(name: str, handler: object) -> None:
    make_server(getattr(idl, name.title()), handler, "127.0.0.1", port_of(name)).serve()


def call(name: str, method: str, *arguments: object) -> Any:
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


def once(
    pool: ConnectionPool, work: Callable[[Db, Any], Any], result_type: Any = None
) -> Callable[[Any], Any]:
    """Returns a Thrift method that runs `work` in a transaction, once for each request."""

    def method(request: object) -> Any:
        key = f"{work.__name__} {request}"
        with pool.connection() as db:
            if db.execute("insert into requests values (%s) on conflict do nothing", [key]).rowcount == 1:
                result = json.dumps(work(db, request), default=vars)
                db.execute("update requests set result = %s where key = %s", [result, key])
            [(fields,)] = db.execute("select result from requests where key = %s", [key])
        return result_type and result_type(**fields)

    return method

"""The web application of the shop: it places an order, and learns from an event how the order has ended."""

import os

import psycopg
from holdfast_client import Event, Service, Step, Tcc, submit
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

from shop import Db, database_of, idl, port_of


def connect() -> Db:
    return psycopg.connect(database_of("orders"))


def place(order: idl.Order) -> str | None:
    """Returns the order's outcome, or None while it runs. The customer asks again with the same order.

    The order and its transaction commit together, also while `holdfast serve` is down. If a service refuses,
    the earlier steps are compensated. Otherwise the transfer is confirmed.
    """
    steps = [
        Step("stock", "reserve", order),
        Tcc("accounts", "transfer", order),
        Step("shipping", "ship", order),
    ]
    with connect() as db:
        if db.execute("insert into orders (id) values (%s) on conflict do nothing", [order.id]).rowcount:
            submit(db, steps, id=order.id, total_timeout_ms=15 * 60_000, publish_to="checkouts")
        return db.execute("select outcome from orders where id = %s", [order.id]).fetchone()[0]


service = Service("checkout", connect, token=os.environ["SHOP_TOKEN"])


@service.on("checkouts", "completed")
@service.on("checkouts", "failed")
@service.on("checkouts", "cancelled")
def record_outcome(db: Db, event: Event) -> None:
    db.execute("update orders set outcome = %s where id = %s", [event.type, event.data["id"]])


if __name__ == "__main__":
    make_server(*extend(service), "127.0.0.1", port_of("checkout")).serve()

import os
import sqlite3
from contextlib import closing

from holdfast_client import Event, Service, StepContext, StepRefusedError, publish
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

service = Service("stock", lambda: closing(sqlite3.connect("stock.db")), token=os.environ["SERVICE_TOKEN"])


@service.step("reserve")
def reserve(db: sqlite3.Connection, order: dict[str, str], context: StepContext) -> str:
    changed = db.execute("update item set units = units - 1 where name = :item and units > 0", order)
    if changed.rowcount == 0:
        raise StepRefusedError("sold_out")
    return order["item"]


@reserve.compensate
def release(db: sqlite3.Connection, order: dict[str, str], context: StepContext) -> None:
    db.execute("update item set units = units + 1 where name = ?", [context.forward])


@service.on("orders", "confirmed")
def ship(db: sqlite3.Connection, event: Event) -> None:
    db.execute("insert into parcel values (:id)", event.data)
    publish(db, "shipments", "shipped", event.data, key=event.key, id=f"{event.key}/shipped")


server = make_server(*extend(service), "127.0.0.1", int(os.environ["STOCK_PORT"]))
print("stock is ready", flush=True)
server.serve()

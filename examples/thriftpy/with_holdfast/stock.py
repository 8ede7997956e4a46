"""The stock service: its existing Thrift handler also serves a step of the transaction, on the same port."""

import os

from holdfast_client import Service, StepContext
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

from shop import Db, idl, open_pool, port_of, stock

service = Service("stock", open_pool("stock").connection, token=os.environ["SHOP_TOKEN"])


class Handler(stock.Handler):
    def setPrice(self, item: str, price: idl.Price) -> None:
        """Optimistic locking: saves the price only if the row still has the version that the editor read."""
        with self.connect() as db:
            saved = db.execute(
                "update prices set cents = %s, version = version + 1 where item = %s and version = %s",
                [price.cents, item, price.version],
            )
        if saved.rowcount == 0:
            raise idl.PriceChanged(f"the price of {item} has changed")


# The handler used to get `pool.connection`. With `service.transaction`, it joins the transaction of a step.
handler = Handler(service.transaction)


@service.step("reserve")
def reserve(db: Db, order: idl.Order, context: StepContext) -> idl.Reservation:
    """If the handler raises `SoldOut`, the step is refused, because the IDL declares that exception."""
    return handler.reserve(order)


@reserve.compensate
def release(db: Db, order: idl.Order, context: StepContext) -> None:
    handler.release(context.forward)


if __name__ == "__main__":
    make_server(*extend(service, idl.Stock, handler), "127.0.0.1", port_of("stock")).serve()

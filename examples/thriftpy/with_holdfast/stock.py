"""The stock service: a step of the transaction, and the service's own Thrift methods on the same port."""

import os

from holdfast_client import Service, StepRefusedError
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

from shop import idl, open_pool, port_of, stock

pool = open_pool("stock")
service = Service("stock", pool.connection, token=os.environ["SHOP_TOKEN"])


@service.step("reserve")
def reserve(db, order, context):
    if not stock.reserve(db, order):
        raise StepRefusedError("sold_out")


@reserve.compensate
def release(db, order, context):
    stock.release(db, order)


class Catalog:
    def getPrice(self, item):
        with pool.connection() as db:
            return stock.read_price(db, item)

    def setPrice(self, item, price):
        """Optimistic locking: saves the price only if the row still has the version that the editor read."""
        with pool.connection() as db:
            saved = db.execute(
                "update prices set cents = %s, version = version + 1 where item = %s and version = %s",
                [price.cents, item, price.version],
            )
        if saved.rowcount == 0:
            raise idl.PriceChanged(f"the price of {item} has changed")


if __name__ == "__main__":
    make_server(*extend(service, idl.Catalog, Catalog()), "127.0.0.1", port_of("stock")).serve()

"""The shipping service: a step and its compensation. Each runs in a transaction, and commits at most once."""

import os

from holdfast_client import Service, StepContext
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

from shop import Db, idl, open_pool, port_of, shipping

service = Service("shipping", open_pool("shipping").connection, token=os.environ["SHOP_TOKEN"])


@service.step("ship")
def ship(db: Db, order: idl.Order, context: StepContext) -> None:
    shipping.ship(db, order)


@ship.compensate
def recall(db: Db, order: idl.Order, context: StepContext) -> None:
    shipping.recall(db, order)


if __name__ == "__main__":
    make_server(*extend(service), "127.0.0.1", port_of("shipping")).serve()

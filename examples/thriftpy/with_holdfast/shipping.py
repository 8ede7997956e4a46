"""The shipping service: a step and its compensation. Each runs in a transaction, and commits at most once."""

import os

from holdfast_client import Service, StepRefusedError
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

from shop import open_pool, port_of, shipping

service = Service("shipping", open_pool("shipping").connection, token=os.environ["SHOP_TOKEN"])


@service.step("ship")
def ship(db, order, context):
    if not shipping.ship(db, order):
        raise StepRefusedError("no_route")


@ship.compensate
def recall(db, order, context):
    shipping.recall(db, order)


if __name__ == "__main__":
    make_server(*extend(service), "127.0.0.1", port_of("shipping")).serve()

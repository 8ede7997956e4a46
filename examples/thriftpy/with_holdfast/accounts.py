"""The accounts service: a transfer as try, confirm and cancel. Each phase commits at most once."""

import os

from holdfast_client import Service, StepContext
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

from shop import Db, accounts, idl, open_pool, port_of

service = Service("accounts", open_pool("accounts").connection, token=os.environ["SHOP_TOKEN"])


@service.tcc("transfer")
def hold(db: Db, order: idl.Order, context: StepContext) -> None:
    accounts.hold(db, order)


@hold.confirm
def settle(db: Db, order: idl.Order, context: StepContext) -> None:
    accounts.settle(db, order)


@hold.cancel
def refund(db: Db, order: idl.Order, context: StepContext) -> None:
    """Runs only if `hold` has committed. A `hold` that arrives later is refused."""
    accounts.refund(db, order)


if __name__ == "__main__":
    make_server(*extend(service), "127.0.0.1", port_of("accounts")).serve()

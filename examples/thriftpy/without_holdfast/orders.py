"""Calls the services in order and compensates after a refusal. The progress of an order is only in memory."""

from contextlib import ExitStack

from psycopg_pool import ConnectionPool

from shop import idl, open_pool

from .rpc import call, serve


class Orders:
    def __init__(self, pool: ConnectionPool) -> None:
        self._pool = pool

    def place(self, order: idl.Order) -> str:
        with self._pool.connection() as db:
            new = db.execute("insert into orders values (%s, 'running') on conflict do nothing", [order.id])
            if new.rowcount == 0:  # the customer has sent the order twice
                return db.execute("select state from orders where id = %s", [order.id]).fetchone()[0]
        state = fulfill(order)
        with self._pool.connection() as db:
            db.execute("update orders set state = %s where id = %s", [state, order.id])
        return state


def fulfill(order: idl.Order) -> str:
    undo = ExitStack()
    try:
        undo.callback(call, "stock", "release", call("stock", "reserve", order))
        call("accounts", "hold", order)
        undo.callback(call, "accounts", "refund", order)
        call("shipping", "ship", order)
    except idl.SoldOut, idl.NoMoney, idl.NoRoute:
        undo.close()
        return "failed"
    call("accounts", "settle", order)
    return "completed"


if __name__ == "__main__":
    serve("orders", Orders(open_pool("orders")))

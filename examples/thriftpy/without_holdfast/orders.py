"""Calls the services in order and compensates after a refusal. The progress of an order is only in memory."""

from shop import open_pool

from .rpc import call, serve


class Orders:
    def __init__(self, pool):
        self._pool = pool

    def place(self, order):
        with self._pool.connection() as db:
            new = db.execute("insert into orders values (%s, 'running') on conflict do nothing", [order.id])
            if new.rowcount == 0:  # the customer has sent the order twice
                return db.execute("select state from orders where id = %s", [order.id]).fetchone()[0]
        state = fulfill(order)
        with self._pool.connection() as db:
            db.execute("update orders set state = %s where id = %s", [state, order.id])
        return state


def fulfill(order):
    if call("stock", "reserve", order):
        if call("accounts", "hold", order):
            if call("shipping", "ship", order):
                call("accounts", "settle", order)
                return "completed"
            call("accounts", "refund", order)
        call("stock", "release", order)
    return "failed"


if __name__ == "__main__":
    serve("orders", Orders(open_pool("orders")))

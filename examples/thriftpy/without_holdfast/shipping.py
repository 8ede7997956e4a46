from psycopg_pool import ConnectionPool

from shop import open_pool, shipping

from .rpc import once, serve


class Shipping:
    def __init__(self, pool: ConnectionPool) -> None:
        self.ship = once(pool, shipping.ship)


if __name__ == "__main__":
    serve("shipping", Shipping(open_pool("shipping")))

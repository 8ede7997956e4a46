from psycopg_pool import ConnectionPool

from shop import idl, open_pool, stock

from .rpc import once, serve


class Stock(stock.Handler):
    def __init__(self, pool: ConnectionPool) -> None:
        super().__init__(pool.connection)
        self.reserve = once(pool, stock.reserve, idl.Reservation)
        self.release = once(pool, stock.release)

    def setPrice(self, item: str, price: idl.Price) -> None:
        with self.connect() as db:
            db.execute("update prices set cents = %s where item = %s", [price.cents, item])


if __name__ == "__main__":
    serve("stock", Stock(open_pool("stock")))

from shop import open_pool, stock

from .rpc import once, serve


class Stock:
    def __init__(self, pool):
        self._pool = pool
        self.reserve = once(pool, stock.reserve)
        self.release = once(pool, stock.release)

    def getPrice(self, item):
        with self._pool.connection() as db:
            return stock.read_price(db, item)

    def setPrice(self, item, price):
        with self._pool.connection() as db:
            db.execute("update prices set cents = %s where item = %s", [price.cents, item])


if __name__ == "__main__":
    serve("stock", Stock(open_pool("stock")))

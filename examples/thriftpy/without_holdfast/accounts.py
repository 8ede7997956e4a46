from psycopg_pool import ConnectionPool

from shop import accounts, open_pool

from .rpc import once, serve


class Accounts:
    def __init__(self, pool: ConnectionPool) -> None:
        self.hold = once(pool, accounts.hold)
        self.settle = once(pool, accounts.settle)
        self.refund = once(pool, accounts.refund)


if __name__ == "__main__":
    serve("accounts", Accounts(open_pool("accounts")))

"""thriftpy2 with psycopg2. `python thrift_shop.py` serves, `python thrift_shop.py client` calls each method. FRAMED=1 changes the transport."""
import contextlib, os, sys, threading, uuid
import psycopg2.pool, thriftpy2.rpc, thriftpy2.transport

FIXED = bool(os.environ.get("FIXED"))
LOCK = " for update" if FIXED else ""
idl, mutex = thriftpy2.load("shop.thrift"), threading.Lock()
options = {"trans_factory": thriftpy2.transport.TFramedTransportFactory()} if os.environ.get("FRAMED") else {}


@contextlib.contextmanager
def begin():
    def run(sql, *values):
        cursor.execute(sql, values)
        return cursor.fetchone()[0] if cursor.description and cursor.rowcount else None

    connection = pool.getconn()
    try:
        with connection, connection.cursor() as cursor:
            yield run
    finally:
        pool.putconn(connection)


class Shop:
    def withdraw(self, amount):
        with begin() as run:
            run("update account set balance = %s where id = 1", run("select balance from account where id = 1" + LOCK) - amount)
            return run("insert into ledger (reference, amount, at) values (%s, %s, now()) returning reference", str(uuid.uuid4()), amount)

    def signup(self, email):
        with begin() as run:
            if FIXED:
                run("select pg_advisory_xact_lock(7)")
            if run("select id from member where email = %s", email):
                raise idl.Taken(email)
            return run("insert into member (email) values (%s) returning id", email)

    def reserve(self):
        with mutex, begin() as run:
            run("update stock set units = %s where id = 1", run("select units from stock where id = 1" + LOCK) - 1)

    def transfer(self, source, target):
        with begin() as run:
            for key in (sorted if FIXED else list)([source, target]):
                run("update wallet set coins = coins + %s where id = %s", 5 if key == target else -5, key)

    def view(self):
        with begin() as run:
            return run("update page set views = %s where id = 1 returning views", run("select views from page where id = 1 for update") + 1)


if sys.argv[1:] == ["client"]:
    shop = thriftpy2.rpc.make_client(idl.Shop, "127.0.0.1", int(os.environ["APP_PORT"]), timeout=30000, **options)
    shop.withdraw(30), shop.signup("ada@example.com"), shop.reserve(), shop.transfer(1, 2), shop.transfer(2, 1), shop.view()
else:
    pool = psycopg2.pool.ThreadedConnectionPool(2, 4, os.environ["DATABASE_URL"])
    thriftpy2.rpc.make_server(idl.Shop, Shop(), "127.0.0.1", int(os.environ["PORT"]), **options).serve()

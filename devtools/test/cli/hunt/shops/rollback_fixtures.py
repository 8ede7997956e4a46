"""The usual fixtures that roll a test back. FIXTURE chooses one."""
import os
import flask, psycopg, pytest
from sqlalchemy import create_engine, orm

URL, FIXTURE, FIXED = os.environ["DATABASE_URL"], os.environ["FIXTURE"], "FIXED" in os.environ
app = flask.Flask(__name__)


class Account(orm.declarative_base()):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]


@app.post("/withdraw")
def withdraw():
    if FIXTURE == "psycopg":
        with app.db.transaction():
            with app.db.transaction():
                (balance,) = app.db.execute("select balance from account" + " for update" * FIXED).fetchone()
            app.db.execute("update account set balance = %s", [balance - 30])
        return {}
    if FIXTURE == "plain":  # In production, the caller that provides the connection would commit.
        (balance,) = app.db.execute("select balance from account" + " for update" * FIXED).fetchone()
        app.db.execute("update account set balance = %s", [balance - 30])
        return {}
    if FIXTURE == "autocommit":
        (balance,) = app.db.execute("select balance from account").fetchone()
        app.db.execute("update account set balance = " + ("balance - 30" if FIXED else str(balance - 30)))
        return {}
    with app.db.begin_nested():  # The lock must outlast this savepoint.
        account = app.db.get(Account, 1, with_for_update=FIXED or None)
    account.balance -= 30
    app.db.commit()
    return {}


@pytest.fixture
def account():
    if FIXTURE in ("psycopg", "plain", "autocommit"):
        with psycopg.connect(URL, autocommit=FIXTURE == "autocommit") as app.db, app.db.transaction(force_rollback=True):
            yield
        return
    with create_engine("postgresql+psycopg2:" + URL.split(":", 1)[1]).connect() as connection:
        connection.begin()
        options = {"join_transaction_mode": FIXTURE} if FIXTURE == "create_savepoint" else {}
        app.db = orm.Session(bind=connection, expire_on_commit=False, **options)
        if FIXTURE == "flush":
            app.db.commit = app.db.flush
        loaded = app.db.get(Account, 1)
        app.db.commit()
        yield loaded


def test_unrelated():
    pass


def test_withdraw(account):
    assert app.test_client().post("/withdraw").status_code == 200

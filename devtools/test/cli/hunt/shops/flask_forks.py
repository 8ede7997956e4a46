"""Tests that hunt must fork to replay: they use a mocked login, a custom host or client, or an open transaction."""
import hashlib, os
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch
from wsgiref.util import setup_testing_defaults
import celery, flask, psycopg2

app, jobs, workers = flask.Flask(__name__), celery.Celery(), ThreadPoolExecutor(1)
db = psycopg2.connect(os.environ["DATABASE_URL"])
LOCK = " for update" if os.environ.get("FIXED") else ""
user = None


def decrement(table, column):
    with db, db.cursor() as cursor:
        cursor.execute(f"select {column} from {table} where id = 1{LOCK}")
        cursor.execute(f"update {table} set {column} = %s where id = 1", [cursor.fetchone()[0] - 1])
    return {}


@app.post("/withdraw")
def withdraw():
    return decrement("account", "balance") if user and flask.request.host == "acme.test" else ({}, 401)


TEST_PROCESS = os.getpid()


@app.post("/reserve")
def reserve():
    if hashlib.pbkdf2_hmac("sha256", b"secret", b"salt", 1000, 4).hex() != "a8df899f":
        return {}, 401
    # In a forked process, this hash would take minutes unless hunt reduces its cost.
    hashlib.pbkdf2_hmac("sha256", b"new", os.urandom(8), 1 if os.getpid() == TEST_PROCESS else 2**31 - 1)
    return decrement("stock", "units")


@app.post("/view")
def view():
    return workers.submit(decrement, "page", "views").result()


@jobs.task(name="charge")
def charge():
    decrement("wallet", "coins")


def test_login_and_host():
    with patch(f"{__name__}.user", "ada"):
        assert app.test_client().post("/withdraw", base_url="http://acme.test").status_code == 200


def test_unknown_client():
    environ = {"REQUEST_METHOD": "POST", "PATH_INFO": "/reserve"}
    setup_testing_defaults(environ)
    db.cursor().execute("select units from stock")  # leaves a transaction open
    list(app(environ, lambda *_: None))


def test_job():
    charge.apply()


def test_thread():
    workers.submit(int).result()
    app.test_client().post("/view")

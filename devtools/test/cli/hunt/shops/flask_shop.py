"""Flask with psycopg. The connection string is read from a file. One route calls a payment service."""
import os, pathlib, urllib.request
import flask, psycopg

app = flask.Flask(__name__)


@app.post("/withdraw")
def withdraw():
    with psycopg.connect(pathlib.Path("address.txt").read_text()) as db:
        (balance,) = db.execute("select balance from account where id = 1").fetchone()
        db.execute("update account set balance = %s where id = 1", [balance - 30])
    return {}


@app.post("/pay")
def pay():
    with psycopg.connect(pathlib.Path("address.txt").read_text()) as db:
        (units,) = db.execute("select units from stock where id = 1").fetchone()
        urllib.request.urlopen(os.environ["PAY_URL"]).read()
        db.execute("update stock set units = %s where id = 1", [units - 1])
    return {}


def test_routes():
    for path in ("/withdraw", "/pay"):
        assert app.test_client().post(path).status_code == 200

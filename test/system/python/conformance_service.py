"""A Python service for the conformance suite, over HTTP and over Thrift. Prints its HTTP port.

The suite uses HTTP, so below /thrift a bridge converts each request to Thrift without validating it.
"""

import json
import logging
import socket
import sqlite3
import sys
import threading
from contextlib import closing
from socketserver import ThreadingMixIn
from urllib.parse import unquote
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

import psycopg
import thriftpy2
from holdfast_client import UNAUTHENTICATED, Service, StepRefusedError
from holdfast_client.thrift import IDL_PATH, extend
from thriftpy2.rpc import make_client, make_server
from thriftpy2.thrift import TDecodeException

AT = sys.argv[1]
IS_POSTGRES = AT.startswith("postgres")
idl = thriftpy2.load(str(IDL_PATH), module_name="bridge_thrift")


def connect():
    return closing(psycopg.connect(AT) if IS_POSTGRES else sqlite3.connect(AT))


def query(cursor, text, *values):
    return cursor.execute(text.replace("?", "%s") if IS_POSTGRES else text, values).fetchall()


def change(balance=0, held=0):
    def work(cursor, given, context):
        [(total,)] = query(
            cursor,
            "insert into account as a values (?, ?, ?, ?) on conflict (id) do update"
            " set balance = a.balance + excluded.balance, held = a.held + excluded.held,"
            " applied = a.applied + excluded.applied returning balance",
            given["account"],
            balance * given["amount"],
            held * given["amount"],
            balance,
        )
        if given.get("outcome") == "refuse":
            raise StepRefusedError("asked_to")
        if given.get("outcome") == "fail":
            raise RuntimeError("asked to fail")
        return {"balance": total} if balance else None

    return work


def application(environ, start_response):
    def reply(status, body, repeated=False):
        headers = [("content-type", "application/json"), ("holdfast-repeated", json.dumps(repeated))]
        start_response(f"{status} -", headers)
        return [json.dumps(body).encode()]

    def fail(status, code, **more):
        return reply(status, {"error": {"code": code, "message": code, **more}})

    _, transport, path = environ["PATH_INFO"].split("/", 2)
    if path.startswith("accounts/"):
        with connect() as db:
            rows = query(db, "select * from account where id = ?", path.removeprefix("accounts/"))
        return reply(200, dict(zip(("balance", "held", "applied"), rows[0][1:] if rows else (0, 0, 0))))
    action = "tcc" if environ.get("HTTP_HOLDFAST_PHASE") in ("try", "confirm", "cancel") else "step"
    if transport == "http":
        return service.wsgi({**environ, "PATH_INFO": f"/steps/{action}"}, start_response)
    try:
        answer = call_thrift(action, environ)
        return reply(200, {"result": json.loads(answer.resultJson)}, answer.repeated)
    except (ValueError, OverflowError, TDecodeException):  # not UTF-8, or not an i64
        return fail(400, "STEP_INVALID")
    except idl.Refused as error:
        return fail(409, "STEP_REFUSED", reason=error.reason)
    except idl.Stale as error:
        return fail(412, "STALE_EPOCH", currentEpoch=str(error.currentEpoch))
    except (idl.Invalid, idl.Conflict, idl.Failed, idl.Unavailable) as error:
        return fail({idl.Invalid: 400, idl.Conflict: 410}.get(type(error), 500), error.code)


def call_thrift(action, environ):
    body = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])).decode()
    saga, step, phase, epoch, applied = (
        unquote(environ.get(f"HTTP_HOLDFAST_{name}", ""), errors="strict")
        for name in ("SAGA", "STEP", "PHASE", "EPOCH", "APPLIED")
    )
    with closing(make_client(idl.Participant, "127.0.0.1", thrift_port, timeout=120_000)) as client:
        return client.holdfastStep(idl.StepCall(action, saga, step, phase, int(epoch), body, applied == "true"))


class Server(ThreadingMixIn, WSGIServer):
    request_queue_size = 64
    daemon_threads = True


class Quiet(WSGIRequestHandler):
    def log_message(self, *_):
        pass


logging.disable()  # the suite causes failures on purpose
service = Service("accounts", connect, token=UNAUTHENTICATED)
service.step("step")(change(1)).compensate(change(-1))
tcc = service.tcc("tcc")(change(0, 1))
tcc.confirm(change(1, -1))
tcc.cancel(change(0, -1))

with socket.create_server(("127.0.0.1", 0)) as probe:
    thrift_port = probe.getsockname()[1]
thrift = make_server(*extend(service), "127.0.0.1", thrift_port)
thrift.daemon = True
threading.Thread(target=thrift.serve, daemon=True).start()
http = Server(("127.0.0.1", 0), Quiet)
http.set_app(application)
threading.Thread(target=http.serve_forever, daemon=True).start()
print(http.server_port, flush=True)
# Wait until stdin closes. That happens when the test ends, even if the test is killed.
sys.stdin.read()

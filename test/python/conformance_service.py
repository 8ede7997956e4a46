"""A Python participant with a Thrift server, for the conformance suite. Prints its HTTP port.

The suite uses HTTP, so a bridge converts each request to Thrift without validating it.
"""

import json
import logging
import sqlite3
import sys
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

import psycopg
import thriftpy2
from holdfast_client import Participant, StepRefusedError
from holdfast_client.thrift import IDL_PATH, ParticipantHandler, Step, make_server
from thriftpy2.rpc import make_client
from thriftpy2.thrift import TDecodeException
from thriftpy2.transport import TFramedTransportFactory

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


class Bridge(BaseHTTPRequestHandler):
    def do_GET(self):
        with connect() as db:
            rows = query(db, "select * from account where id = ?", self.path.removeprefix("/accounts/"))
        self.reply(200, dict(zip(("balance", "held", "applied"), rows[0][1:] if rows else (0, 0, 0))))

    def do_POST(self):
        try:
            answer = self.call(self.rfile.read(int(self.headers["content-length"])).decode())
            self.reply(200, {"result": json.loads(answer.resultJson)}, answer.repeated)
        except (ValueError, TDecodeException):  # not UTF-8, or not an i64
            self.fail(400, "STEP_INVALID")
        except idl.Refused as error:
            self.fail(409, "STEP_REFUSED", reason=error.reason)
        except idl.Stale as error:
            self.fail(412, "STALE_EPOCH", currentEpoch=str(error.currentEpoch))
        except (idl.Invalid, idl.Conflict, idl.Failed, idl.Unavailable) as error:
            self.fail({idl.Invalid: 400, idl.Conflict: 410}.get(type(error), 500), error.code)

    def call(self, body):
        saga, step, phase, epoch = (
            unquote(self.headers.get(f"holdfast-{name}", ""), errors="strict")
            for name in ("saga", "step", "phase", "epoch")
        )
        call = idl.StepCall("account", saga, step, phase, int(epoch), body)
        framed = TFramedTransportFactory()
        client = make_client(idl.Participant, "127.0.0.1", thrift.port, trans_factory=framed, timeout=120_000)
        with closing(client):
            return client.holdfastStep(call)

    def fail(self, status, code, **more):
        self.reply(status, {"error": {"code": code, "message": code, **more}})

    def reply(self, status, body, repeated=False):
        self.send_response_only(status)
        self.send_header("content-type", "application/json")
        self.send_header("holdfast-repeated", json.dumps(repeated))
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


logging.disable()  # the suite causes failures on purpose
step = Step(do=change(1), compensate=change(-1), try_=change(0, 1), confirm=change(1, -1), cancel=change(0, -1))
thrift = make_server(ParticipantHandler(Participant("accounts"), connect, {"account": step}), port=0)
threading.Thread(target=thrift.serve, daemon=True).start()
ThreadingHTTPServer.request_queue_size = 64
bridge = ThreadingHTTPServer(("127.0.0.1", 0), Bridge)
threading.Thread(target=bridge.serve_forever, daemon=True).start()
print(bridge.server_port, flush=True)
# Wait until stdin closes. That happens when the test ends, even if the test is killed.
sys.stdin.read()

"""The bank of test/contracts/saga-step.ts, over HTTP or over Thrift. Prints its port."""

import logging
import socket
import sys
import threading
from contextlib import closing
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

import psycopg
from holdfast_client import UNAUTHENTICATED, Service, StepRefusedError
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server

url, transport = sys.argv[1:]
service = Service("bank", lambda: closing(psycopg.connect(url)), token=UNAUTHENTICATED)


@service.step("charge")
def charge(db, order, context):
    cents = order["euros"] * 100
    (run,) = db.execute("insert into ledger (cents) values (%s) returning run", [cents]).fetchone()
    if order["card"] == "empty":
        raise StepRefusedError("no_money", details={"missing": 5})
    if order["card"] == "flaky" and run == 1:
        raise RuntimeError("a bug")
    return cents


@charge.compensate
def refund(db, order, context):
    db.execute("insert into ledger (cents) values (%s)", [-context.forward])


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads = True

    def handle_error(self, *_):
        pass  # the suite resets connections


class Quiet(WSGIRequestHandler):
    def log_message(self, *_):
        pass


logging.disable()  # the suite causes failures on purpose
if transport == "http":
    http = Server(("127.0.0.1", 0), Quiet)
    http.set_app(service.wsgi)
    port, serve = http.server_port, http.serve_forever
else:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    thrift = make_server(*extend(service), "127.0.0.1", port)
    thrift.daemon = True
    serve = thrift.serve
threading.Thread(target=serve, daemon=True).start()
print(port, flush=True)
sys.stdin.read()

"""The Python side of outcomes.e2e.test.ts. The first call of a case's phase goes to a service with its fault."""

import io
import json
import logging
import socket
import sys
import threading
from functools import partial
from socketserver import ThreadingMixIn
from wsgiref import simple_server

import psycopg
from holdfast_client import UNAUTHENTICATED, Service
from holdfast_client.thrift import extend
from psycopg_pool import ConnectionPool
from thriftpy2.rpc import make_server

URL, TOKEN = sys.argv[1:]
pool = ConnectionPool(URL, max_size=10, open=True)
seen = set()


def service_for(case, phase):
    is_first = phase == case["phase"] and case["id"] not in seen
    fault = case["fault"] if is_first else {}
    if is_first:
        seen.add(case["id"])

    def work(db, *_):
        db.execute("insert into effect values (%s, %s)", [case["id"], phase])
        for statement in fault.get("sql", []):
            db.execute(statement)
        if fault.get("throws"):
            raise RuntimeError("a bug")

    connect = partial(psycopg.connect, URL + fault["urlSuffix"]) if "urlSuffix" in fault else pool.connection
    service = Service("python", connect, token=fault.get("token", TOKEN), schema=fault.get("schema", "holdfast"))
    service._prune_at = float("inf")  # a new service would prune after each call
    service.on(case["target"], "older" if fault.get("isOld") else "happened")(work)
    if not fault.get("isOld"):
        service.step("compensated")(work).compensate(work)
        tcc = service.tcc("tcc")(work)
        tcc.confirm(work), tcc.cancel(work)
    return service, fault


def wsgi(environ, start_response):
    body = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))
    sent, phase = json.loads(body), environ.get("HTTP_HOLDFAST_PHASE", "event")
    service, fault = service_for(sent["payload"]["data"] if phase == "event" else sent, phase)
    if "answer" not in fault:
        return service.wsgi({**environ, "wsgi.input": io.BytesIO(body)}, start_response)
    status, content_type, text = fault["answer"]
    start_response(f"{status} Other", [("content-type", content_type)])
    return [text.encode()]


class Handler:
    def holdfastStep(self, call, token):
        service, fault = service_for(json.loads(call.inputJson), call.phase)
        return None if "answer" in fault else extend(service)[1].holdfastStep(call, token)

    def holdfastEvent(self, event, token):
        service, fault = service_for(json.loads(event.payloadJson)["data"], "event")
        return None if "answer" in fault else extend(service)[1].holdfastEvent(event, token)


class ThreadedServer(ThreadingMixIn, simple_server.WSGIServer):
    request_queue_size = 128


logging.disable()
simple_server.WSGIRequestHandler.log_message = lambda *_: None
http = simple_server.make_server("127.0.0.1", 0, wsgi, ThreadedServer)
threading.Thread(target=http.serve_forever, daemon=True).start()
with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
print(http.server_port, port, flush=True)
participant, _ = extend(Service("python", pool.connection, token=UNAUTHENTICATED))
make_server(participant, Handler(), "127.0.0.1", port, client_timeout=0).serve()

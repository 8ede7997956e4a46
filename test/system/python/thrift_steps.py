"""A step on ThriftPy's own server, whose input selects a fault. `kind` may be the file of a certificate."""

import os
import sqlite3
import sys
import threading
import time
from contextlib import closing

from holdfast_client import Service, StepRefusedError, UnavailableError
from holdfast_client.thrift import extend
from thriftpy2.protocol import TCompactProtocolFactory
from thriftpy2.rpc import make_server
from thriftpy2.thrift import TMultiplexedProcessor
from thriftpy2.transport import TFramedTransportFactory

file, token, port, kind = sys.argv[1:]


def work(cursor, input, context):
    cursor.execute("insert into seen values (?)", (f"{context.phase} {context.step}",))
    if input == "refuse":
        raise StepRefusedError("no_money", details={"missing": 5})
    if input == "busy":
        raise UnavailableError("hunter2")
    if input == "fail":
        raise RuntimeError("hunter2")
    if input == "die":
        os._exit(1)
    if input == "slow" and context.phase == "do":
        time.sleep(1)
    return {"input": input, "epoch": str(context.epoch)}


def connect():
    return closing(sqlite3.connect(file, timeout=60))


service = Service("test", connect, token=token)
service.step("work")(work).compensate(work)
options = {
    "buffered": {},
    "multiplexed": {},
    "framed": {"trans_factory": TFramedTransportFactory()},
    "compact": {"proto_factory": TCompactProtocolFactory()},
}.get(kind, {"certfile": kind})
server = make_server(*extend(service), "127.0.0.1", int(port), **options)
if kind == "multiplexed":
    processors = TMultiplexedProcessor()
    processors.register_processor("Holdfast", server.processor)
    server.processor = processors
server.daemon = True
threading.Thread(target=server.serve, daemon=True).start()
sys.stdin.read()

"""A ThriftPy participant whose input selects a fault. Arguments: SQLite file, token, [certificate, key]."""

import os
import sqlite3
import ssl
import sys
import threading
import time
from contextlib import closing

from holdfast_client import HoldfastError, Participant, StepRefusedError
from holdfast_client.thrift import ParticipantHandler, Step, make_server

file, token, *tls = sys.argv[1:]


def work(cursor, input, context):
    cursor.execute("insert into seen values (?)", (f"{context.phase} {context.step}",))
    if input == "refuse":
        raise StepRefusedError("no_money", details={"missing": 5})
    if input == "busy":
        raise HoldfastError("STORE_UNAVAILABLE", "hunter2")
    if input == "fail":
        raise RuntimeError("hunter2")
    if input == "die":
        os._exit(1)
    if input == "slow" and context.phase == "do":
        time.sleep(1)
    return {"input": input, "epoch": str(context.epoch)}


def connect():
    return closing(sqlite3.connect(file, timeout=60))


context = None
if tls:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*tls)
steps = ParticipantHandler(Participant(), connect, {"work": Step(do=work, compensate=work)}, token=token)
server = make_server(steps, port=0, ssl_context=context)
threading.Thread(target=server.serve).start()
print(server.port, flush=True)
sys.stdin.read()
server.stop()

"""The Python side of the contract test. Evaluates one expression per line on the connection `db`."""

import dataclasses
import json
import logging
import sqlite3
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import holdfast_client
from holdfast_client import UNAUTHENTICATED, HoldfastError, Service, StepCall, StepRefusedError

# The contract sends hundreds of compensations before their steps, and each causes a warning.
logging.getLogger("holdfast").setLevel(logging.ERROR)

if sys.argv[1].startswith("postgres"):
    import psycopg2

    db = psycopg2.connect(sys.argv[1])
else:
    db = sqlite3.connect(sys.argv[1], timeout=60)


def step(saga, phase, epoch, behavior, applied=False, schema="holdfast"):
    def work(_db, _input, context):
        if behavior == "refuse":
            raise StepRefusedError("no", details={"é": 1})
        return {"forward": context.forward, "text": "!漢😀"} if behavior == "result" else None

    service = Service("default", lambda: nullcontext(db), token=UNAUTHENTICATED, schema=schema)
    service._prune_at = float("inf")  # a new service would prune after each call
    service.step("step")(work).compensate(work)
    tcc = service.tcc("tcc")(work)
    tcc.confirm(work), tcc.cancel(work)
    action = "step" if phase in ("do", "compensate") else "tcc"
    return service.run_step(action, StepCall(saga, "a/é", phase, epoch, applied=applied))


def debit_once(request, result, fails):
    def work():
        db.cursor().execute("insert into debit values ('seat')")
        if fails:
            raise HoldfastError("the seat is held")
        return result

    try:
        return holdfast_client.once(db, request.pop("idempotencyKey"), work, **{"scope": holdfast_client.ALL_CALLERS, **request})
    finally:
        db.commit()  # also after an error, as a caller who catches it would


def lock(name, token, holder):
    return SimpleNamespace(name=name, token=token, holder=holder)


for line in sys.stdin.buffer:
    expression, given = json.loads(line)
    try:
        answer = {"value": eval(expression, {**vars(holdfast_client), "db": db, "step": step, "lock": lock, "debit_once": debit_once, **given})}
    except HoldfastError as error:
        db.rollback()
        answer = {"error": vars(error)}
    print(json.dumps(answer, default=dataclasses.asdict), flush=True)

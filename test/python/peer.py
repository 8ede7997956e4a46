"""The Python side of the contract test. Evaluates one expression per line on the connection `db`."""

import dataclasses
import json
import sqlite3
import sys

import holdfast_client
from holdfast_client import HoldfastError, Participant, StepCall, StepRefusedError

if sys.argv[1].startswith("postgres"):
    import psycopg2

    db = psycopg2.connect(sys.argv[1])
else:
    db = sqlite3.connect(sys.argv[1], timeout=60)


def step(saga, phase, epoch, behavior):
    def work(_, context):
        if behavior == "refuse":
            raise StepRefusedError("no", details={"é": 1})
        return {"forward": context.forward, "text": "!漢😀"} if behavior == "result" else None

    return Participant().transaction(db, StepCall(saga, "a/é", phase, epoch), work)


for line in sys.stdin.buffer:
    expression, given = json.loads(line)
    try:
        answer = {"value": eval(expression, {**vars(holdfast_client), "db": db, "step": step, **given})}
    except HoldfastError as error:
        db.rollback()
        answer = {"error": vars(error)}
    print(json.dumps(answer, default=dataclasses.asdict), flush=True)

"""Rejects a start whose id is taken, before the caller commits. insert-starts.ts has the rules.

A work item stores its input after the schema has transformed it, so Python separately records a hash of
the original input. The lock on that record also serializes concurrent starts with the same id. An id is
only taken while a start request or a work item still has it; the record alone is not enough. The exception
is `submit` in a database that is not the store of `holdfast serve`. The work item is not visible from
there, so the record reserves the id until it expires.
"""

import json
from contextlib import suppress
from typing import Any

from ._codec import hash_of
from ._database import Database
from .errors import WorkIdTakenError

DECLARED = "transaction"
"""The name of the saga that runs the steps of `submit`."""

_SCOPE = "start"
_RETENTION_MS = 30 * 86_400_000
_IS_FREE = "phase = 'cancelled' and begun = 0 and retry_id is null and parent_id is null"


async def take_id(db: Database, schema: str, id: str, name: str, text: str) -> None:
    """Raises WorkIdTakenError if the id is in use in this database with a different name or input."""
    records, input = db.table(schema, "idempotency_record"), _comparable(name, text)
    digest = hash_of([name, input])
    [(recorded, is_current)] = await db.run(
        f"insert into {records} as present (scope, id, phase, epoch, recorded_at_ms, retention_ms)"
        f" values (?, ?, '', 0, {db.now_ms}, {_RETENTION_MS}) on conflict (scope, id, phase)"
        f" do update set epoch = present.epoch returning result, recorded_at_ms + retention_ms > {db.now_ms}",
        *(_SCOPE, id),
    )
    holder = await _read_holder(db, schema, id)
    if holder is None:
        is_taken = recorded not in (None, digest) and is_current and await _is_moved(db, schema, name)
    elif holder[0] != name:
        raise _taken(id, f'it was started under the name "{holder[0]}", not "{name}"')
    else:
        is_taken = recorded != digest and _differs(name, input, holder[1], is_known=recorded is not None)
    if is_taken:
        raise _taken(id, "it was started with another input")
    await db.run(
        f"update {records} set result = ?, recorded_at_ms = {db.now_ms}"
        " where scope = ? and id = ? and phase = ''",
        *(digest, _SCOPE, id),
    )


async def _read_holder(db: Database, schema: str, id: str) -> tuple[str, str | None] | None:
    """Returns the name and input of the work that has the id, or else of the first request.

    One statement reads both tables, because a worker turns a request into work at any time.

    Drivers prepare the statement, and PostgreSQL would keep a scan that it has planned while the requests'
    table was empty. So the last branch, which never runs, makes any plan that ignores the values look
    expensive. PostgreSQL then plans each call.
    """
    replanned = " union all select '', '', n from generate_series(1, 10000) as n where ?::text is null"
    rows = await db.run(
        f"select name, input, 0 as number from {db.table(schema, 'work')} where id = ? and not ({_IS_FREE})"
        f" union all select name, input, number from {db.table(schema, 'work_request')}"
        f" where coalesce(id, request_id) = ?{replanned if db.is_postgres else ''} order by number limit 1",
        *[id] * (3 if db.is_postgres else 2),
    )
    return (rows[0][0], rows[0][1]) if rows else None


async def _is_moved(db: Database, schema: str, name: str) -> bool:
    """Returns whether work of this name runs in another database."""
    runners = db.table(schema, "work_runner")
    return name == DECLARED and not await db.run(f"select 1 from {runners} where name = ? limit 1", name)


def _differs(name: str, input: Any, stored: str | None, is_known: bool) -> bool:
    """Returns whether `input` differs from the input of the existing work.

    `is_known` is True if Python recorded a different hash for the id, and the comparison is then exact.
    Otherwise, it tolerates changes that a schema may have made to the stored input.
    """
    if stored is None:  # there was no input, or it was erased
        return is_known
    first = _comparable(name, stored)
    return first != input if is_known else _contradicts(input, first)


def _contradicts(given: Any, stored: Any) -> bool:
    """Returns whether two inputs differ.

    Ignores changes that a schema commonly makes: adding or dropping keys, and converting types.
    """
    if type(given) is not type(stored):
        return False
    if isinstance(given, dict):
        return any(_contradicts(given[key], stored[key]) for key in given.keys() & stored.keys())
    if isinstance(given, list):
        return len(given) != len(stored) or any(map(_contradicts, given, stored, strict=True))
    return bool(given != stored)


def _comparable(name: str, text: str) -> Any:
    """Normalizes the order of keys, including inside the step inputs, which are nested JSON text."""

    def sort_keys(members: dict[str, Any]) -> dict[str, Any]:
        with suppress(KeyError, TypeError, ValueError):
            members["inputJson"] = json.dumps(json.loads(members["inputJson"]), sort_keys=True)
        return members

    return json.loads(text, object_hook=sort_keys if name == DECLARED else None)


def _taken(id: str, reason: str) -> WorkIdTakenError:
    message = f'the id "{id}" is taken: {reason}; use another id only if this is different work'
    return WorkIdTakenError(message, details={"id": id, "reason": reason})

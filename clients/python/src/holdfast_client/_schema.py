"""Checks the schema version. The build generates tables.json from the migrations in TypeScript."""

import json
import re
from pathlib import Path
from typing import Any

from ._checks import check
from ._database import DEFAULT_SCHEMA, Database
from .errors import MissingTablesError, UnsupportedError

_SCHEMA_MARK = "@schema@"
SCHEMA_VERSION = 3
_CHECKED_MAX = 1_000
_checked: set[object] = set()


async def begin_write(db: Database, subject: str, schema: str) -> None:
    db.schema = schema
    await db.join(subject)
    await check_version(db, schema)


async def check_version(db: Database, schema: str) -> None:
    """Checks the schema version before the first write to this database."""
    key = (await db.address(), schema) if db.is_postgres else None
    if key in _checked:
        return
    if key is None:
        await lock_sqlite(db, schema)
    found = await read_version(db, schema)
    if found < SCHEMA_VERSION:
        raise MissingTablesError(f"schema version {found} is too old; run your migrations")
    if db.is_postgres:
        await _check_placement(db, schema)
    if len(_checked) >= _CHECKED_MAX:
        _checked.clear()
    if key is not None:
        _checked.add(key)


async def lock_sqlite(db: Database, schema: str) -> None:
    """Takes the write lock, with a delete that matches nothing.

    Once a transaction has read, SQLite would fail instead of waiting for that lock.
    """
    await db.run(f"delete from {db.table(schema, 'schema')} where 0")


async def _check_placement(db: Database, schema: str) -> None:
    if await db.run(f"select 1 where {definitions(True, DEFAULT_SCHEMA)['has_citus']}"):
        [(_, problem)] = await db.run(definitions(True, schema)["placement_problem"])
        if problem is not None:
            raise UnsupportedError(problem)


async def read_version(db: Database, schema: str) -> int:
    # The comment keeps Pgpool-II from asking a standby. A read that follows a write does not need it.
    table = db.table(schema, "schema")
    rows = await db.run(f"/*NO LOAD BALANCE*/select version, readable_from from {table}")
    if not rows and db.is_postgres and await db.run("select 1 where row_security_active(?::text)", table):
        raise MissingTablesError("row-level security hides the rows of Holdfast's tables; disable it on them")
    found, readable_from = rows[0] if rows else (0, 0)
    if readable_from > SCHEMA_VERSION:
        raise MissingTablesError(f"schema version {found} is too new; upgrade holdfast-client")
    return int(found)


def definitions(is_postgres: bool, schema: str) -> Any:
    is_plain = re.fullmatch(r"\w{1,63}", schema, re.ASCII) is not None
    check("migrate", is_plain or "schema must have 1 to 63 letters, digits or underscores")
    text = Path(__file__).with_name("tables.json").read_text("utf-8").replace(_SCHEMA_MARK, schema)
    return json.loads(text)["postgres" if is_postgres else "sqlite"]

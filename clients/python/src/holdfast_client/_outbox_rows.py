"""Writes messages into the tables that Holdfast's relay reads."""

import hashlib
import json
import sys
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import NamedTuple

from ._checks import epoch_ms
from ._database import Database

_OUTBOX = "default"
_PARTITIONS = 16
_UTF16 = "utf-16-le" if sys.byteorder == "little" else "utf-16-be"
_BATCH_CHARACTERS = 16_000_000
_COLUMNS = "name, partition_no, message_id, topic, message_key, payload, headers"
_TYPES = ("text", "integer", "text", "text", "text", "text", "text")


class Row(NamedTuple):
    id: str
    topic: str
    key: str
    payload: str
    headers: str | None
    has_random_id: bool
    delay_ms: int | datetime

    @property
    def is_delayed(self) -> bool:
        return isinstance(self.delay_ms, datetime) or self.delay_ms > 0

    @property
    def values(self) -> tuple[object, ...]:
        """The values for `_COLUMNS`."""
        return _OUTBOX, _partition_of(self.key), self.id, self.topic, self.key, self.payload, self.headers


async def insert_rows(db: Database, schema: str, rows: Sequence[Row], *, locks_keys: bool) -> None:
    """Inserts the rows in their order."""
    ready = [row for row in rows if not row.is_delayed]
    if ready and locks_keys and db.is_postgres:
        # Lock before the insert, so that a key's next message gets its sequence number after this COMMIT.
        await _lock_keys(db, ready)
    if len(ready) < len(rows):
        for batch in _in_batches([row for row in rows if row.is_delayed]):
            await _insert_delayed(db, schema, batch)
    for batch in _in_batches(ready):
        await _insert_ready(db, schema, batch)


async def _lock_keys(db: Database, rows: Sequence[Row]) -> None:
    """Locks in the same order as TypeScript does, so that two lists of events cannot deadlock."""
    await db.run(
        "select pg_advisory_xact_lock(id) from"
        " (select id from unnest(?::text::bigint[]) as ids (id) order by id) as sorted",
        "{" + ",".join({str(_lock_id_of(row.key)) for row in rows}) + "}",
    )


async def _insert_ready(db: Database, schema: str, rows: Sequence[Row]) -> None:
    into = f"{db.table(schema, 'outbox')} ({_COLUMNS}, has_random_id, is_provisional)"
    is_provisional = "1" if db.is_postgres else "null"  # PostgreSQL may renumber the message at COMMIT
    given = _table_of(db, (*_TYPES, "integer"), [(*row.values, int(row.has_random_id)) for row in rows])
    columns = ", ".join(given.columns)
    await db.run(f"insert into {into} select {columns}, {is_provisional} {given.source}", *given.values)


async def _insert_delayed(db: Database, schema: str, rows: Sequence[Row]) -> None:
    def times(delay: int | datetime) -> tuple[int | None, int | None]:
        return (epoch_ms(delay), None) if isinstance(delay, datetime) else (None, delay)

    into = f"{db.table(schema, 'outbox_later')} ({_COLUMNS}, due_at_ms)"
    given = _table_of(
        db, (*_TYPES, "bigint", "bigint"), [(*row.values, *times(row.delay_ms)) for row in rows]
    )
    *columns, instant_ms, delay_ms = given.columns
    due = f"coalesce({instant_ms}, {db.now_ms} + {delay_ms})"
    await db.run(f"insert into {into} select {', '.join(columns)}, {due} {given.source}", *given.values)


class _Table(NamedTuple):
    columns: list[str]
    """The expressions for a SELECT list."""
    source: str
    """The clauses after that list."""
    values: Sequence[object]


def _table_of(db: Database, types: Sequence[str], rows: Sequence[Sequence[object]]) -> _Table:
    """Several rows travel as one JSON value, so that the statement's text does not depend on their number."""
    if len(rows) == 1:
        return _Table([f"cast(? as {type})" for type in types], "", rows[0])
    values = [json.dumps(rows, ensure_ascii=False)]
    if not db.is_postgres:
        columns = [f"json_extract(value, '$[{index}]')" for index in range(len(types))]
        return _Table(columns, "from json_each(?) order by key", values)
    columns = [f"cast(item ->> {index} as {type})" for index, type in enumerate(types)]
    items = "jsonb_array_elements(?::text::jsonb) with ordinality as given (item, place)"
    return _Table(columns, f"from {items} order by place", values)


def _in_batches(rows: Sequence[Row]) -> Iterator[list[Row]]:
    """Drivers and servers limit the size of a value."""
    batch: list[Row] = []
    size = 0
    for row in rows:
        batch.append(row)
        size += len(row.payload) + len(row.headers or "")
        if size >= _BATCH_CHARACTERS:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _partition_of(key: str) -> int:
    """Must match `partitionOf` in TypeScript: FNV-1a over UTF-16 code units, then a multiplicative mix."""
    value = 0x811C9DC5
    for unit in memoryview(key.encode(_UTF16)).cast("H"):
        value = ((value ^ unit) * 0x01000193) & 0xFFFFFFFF
    value = ((value ^ (value >> 15)) * 0x2C1B3C6D) & 0xFFFFFFFF
    return (value ^ (value >> 13)) % _PARTITIONS


def _lock_id_of(key: str) -> int:
    digest = hashlib.sha256("\0".join(["holdfast/outbox", _OUTBOX, key]).encode()).digest()
    return int.from_bytes(digest[:8], "big", signed=True)

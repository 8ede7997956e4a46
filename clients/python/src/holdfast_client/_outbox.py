"""Writes messages into the tables that Holdfast's relay reads."""

from __future__ import annotations

import base64
import hashlib
import struct
import uuid
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import Literal, cast

from ._checks import TEN_YEARS_MS, as_text, check, epoch_ms, is_count, is_delay, is_name, is_one_of
from ._database import DEFAULT_SCHEMA, Database
from ._json import encode_json, encode_payload, payload_invalid
from ._repeats import note_published
from ._schema import begin_write
from ._tracing import active_trace
from ._types import Payload
from .errors import InvalidArgumentError

_OUTBOX = "default"
_PARTITIONS = 16
_HEADERS_LIMIT_BYTES = 16_384
_FOREVER_MS = 100 * TEN_YEARS_MS
_RETENTION_HEADER = "holdfast-retention"
_RESERVED_HEADERS = ("holdfast-record", "holdfast-routing-key", _RETENTION_HEADER)
_COLUMNS = "name, partition_no, message_id, topic, message_key, payload, headers"
_MARKS = "?, ?, ?, ?, ?, ?, ?"


async def publish(
    db: Database,
    /,
    topic: str,
    type: str,
    data: Payload,
    *,
    key: str | int | uuid.UUID,
    subject: str | None = None,
    id: str | uuid.UUID | None = None,
    headers: Mapping[str, str] | None = None,
    delay_ms: int | datetime = 0,
    order: Literal["publish", "commit"] = "publish",
    max_payload_bytes: int = 1_048_576,
    retention_ms: int | Literal[False] | None = None,
    schema: str = DEFAULT_SCHEMA,
) -> str:
    """Saves an event in your open transaction and returns its id.

    If the transaction commits, the consumers of `topic` receive the event. Otherwise they never do. Events
    with the same `key` keep their order, except delayed ones. `order="commit"` locks the key until COMMIT.
    `subject` names the person whose data the event has, for `holdfast erase --subject`.
    The queue keeps a finished event for `retention_ms`, by default an hour, or with False forever. `delay_ms`
    can also be an aware `datetime`. A time in the past means no delay. In `data`, a UUID, a Decimal, a date
    or a time becomes a string. An `int` key is the same key as its text. Raises InvalidArgumentError before
    it writes.

    `headers` are strings, up to 16 KiB as JSON. `max_payload_bytes` is 1 MiB by default, which is also the
    most that `holdfast serve` delivers. With `order="commit"`, publish several keys in sorted order to avoid
    deadlocks.
    """
    key = str(int(key)) if isinstance(key, int) and not isinstance(key, bool) else as_text(cast(str, key))
    message_id = as_text(uuid.uuid4() if id is None else id)
    check(
        "publish",
        is_name("topic", topic),
        is_name("type", type),
        is_name("key", key),
        subject is None or is_name("subject", subject, 400),
        is_name("id", message_id),
        is_delay("delay_ms", delay_ms),
        retention_ms is None
        or retention_ms is False
        or is_count("retention_ms", retention_ms, 0, TEN_YEARS_MS),
        is_one_of("order", order, ("publish", "commit")),
        is_count("max_payload_bytes", max_payload_bytes, 1, 268_435_456),
    )
    text = encode_payload(
        f'event "{type}" of "{topic}"', {"type": type, "data": data}, max_payload_bytes, has_envelope=True
    )
    stored_headers = _headers(topic, headers, retention_ms, subject)
    row = (_OUTBOX, _partition_of(key), message_id, topic, key, text, stored_headers)
    await begin_write(db, "publish", schema)
    if id is not None:
        await note_published(db, topic, message_id, text)
    # A Session's pending changes must lock their rows before the event gets its sequence number.
    await db.flush()
    if isinstance(delay_ms, datetime) or delay_ms > 0:
        into = f"{db.table(schema, 'outbox_later')} ({_COLUMNS}, due_at_ms)"
        due, ms = (
            ("?", epoch_ms(delay_ms)) if isinstance(delay_ms, datetime) else (f"{db.now_ms} + ?", delay_ms)
        )
        await db.run(f"insert into {into} values ({_MARKS}, {due})", *row, ms)
        return message_id
    if order == "commit" and db.is_postgres:
        # Lock before the insert, so that the key's next message gets its sequence number after this COMMIT.
        await db.run("select pg_advisory_xact_lock(?)", _lock_id_of(key))
    into = f"{db.table(schema, 'outbox')} ({_COLUMNS}, has_random_id, is_provisional)"
    is_provisional = "1" if db.is_postgres else "null"  # PostgreSQL may renumber the message at COMMIT
    await db.run(f"insert into {into} values ({_MARKS}, ?, {is_provisional})", *row, int(id is None))
    return message_id


def _headers(
    topic: str, headers: Mapping[str, str] | None, retention_ms: int | None, person: str | None
) -> str | None:
    if headers is None:
        headers = {}
    subject = f'headers of "{topic}"'
    if not isinstance(headers, Mapping) or not all(isinstance(value, str) for value in headers.values()):
        raise payload_invalid(subject, "$", "must be a mapping of strings")
    if any(name in headers for name in _RESERVED_HEADERS):
        raise payload_invalid(subject, "$", f"{' and '.join(_RESERVED_HEADERS)} are reserved")
    if retention_ms is not None:
        headers = {**headers, _RETENTION_HEADER: f"{_FOREVER_MS if retention_ms is False else retention_ms},"}
    if person is not None:
        # Must match `subjectHeader` in TypeScript.
        digest = base64.urlsafe_b64encode(hashlib.sha256(person.encode()).digest())
        headers = {**headers, "holdfast-subject": digest[:22].decode()}
    if "traceparent" not in map(str.lower, headers) and (trace := active_trace()):
        with suppress(InvalidArgumentError):  # the trace must not make a valid event too large
            return encode_json(subject, {**trace, **headers}, _HEADERS_LIMIT_BYTES)
    return encode_json(subject, dict(headers), _HEADERS_LIMIT_BYTES) if headers else None


def _partition_of(key: str) -> int:
    """Must match `partitionOf` in TypeScript: FNV-1a over UTF-16 code units, then a multiplicative mix."""
    value = 0x811C9DC5
    for (unit,) in struct.iter_unpack("<H", key.encode("utf-16-le")):
        value = ((value ^ unit) * 0x01000193) & 0xFFFFFFFF
    value = ((value ^ (value >> 15)) * 0x2C1B3C6D) & 0xFFFFFFFF
    return (value ^ (value >> 13)) % _PARTITIONS


def _lock_id_of(key: str) -> int:
    digest = hashlib.sha256("\0".join(["holdfast/outbox", _OUTBOX, key]).encode()).digest()
    return int.from_bytes(digest[:8], "big", signed=True)

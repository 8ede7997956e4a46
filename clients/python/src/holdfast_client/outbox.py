"""Writes messages into the tables that Holdfast's relay reads."""

from __future__ import annotations

import hashlib
import struct
import uuid
from collections.abc import Mapping
from typing import Literal

from ._checks import TEN_YEARS_MS, check, is_count, is_name, is_one_of
from ._drivers import Postgres
from ._json import encode_json, payload_invalid
from ._layers import layer_of
from .tables import DEFAULT_TABLES, Tables

_OUTBOX = "default"
_PARTITIONS = 16
_HEADERS_LIMIT_BYTES = 16_384
_COLUMNS = "name, partition_no, message_id, topic, message_key, payload, headers"
_MARKS = "?, ?, ?, ?, ?, ?, ?"


def publish(
    cursor: object,
    topic: str,
    type: str,
    data: object,
    *,
    key: str,
    id: str | None = None,
    headers: Mapping[str, str] | None = None,
    delay_ms: int = 0,
    order: Literal["publish", "commit"] = "publish",
    payload_limit_bytes: int = 1_048_576,
    tables: Tables = DEFAULT_TABLES,
) -> str:
    """Saves an event in your open transaction and returns its id.

    If the transaction commits, the consumers of `topic` receive the event. Otherwise they never do.
    Events with the same `key` keep their order, except delayed ones. `order="commit"` locks the key until
    COMMIT. Raises PAYLOAD_INVALID or CONFIG_INVALID before it writes.
    """
    message_id = str(uuid.uuid4()) if id is None else id
    check(
        "publish",
        is_name("topic", topic),
        is_name("type", type),
        is_name("key", key),
        is_name("id", message_id),
        is_count("delay_ms", delay_ms, 0, TEN_YEARS_MS),
        is_one_of("order", order, ("publish", "commit")),
        is_count("payload_limit_bytes", payload_limit_bytes, 1, 268_435_456),
    )
    text = encode_json(f'event "{type}" of "{topic}"', {"type": type, "data": data}, payload_limit_bytes)
    row = (_OUTBOX, _partition_of(key), message_id, topic, key, text, _headers(topic, headers))
    db = layer_of(cursor, tables).join("publish")
    if delay_ms > 0:
        into = f"{db.table('outbox_later')} ({_COLUMNS}, due_at_ms)"
        db.run(f"insert into {into} values ({_MARKS}, {db.now_ms} + ?)", *row, delay_ms)
        return message_id
    if order == "commit" and isinstance(db, Postgres):
        # Lock before the insert, so that the key's next message gets its sequence number after this COMMIT.
        db.run("select pg_advisory_xact_lock(?)", _lock_id_of(key))
    db.run(f"insert into {db.table('outbox')} ({_COLUMNS}) values ({_MARKS})", *row)
    return message_id


def _headers(topic: str, headers: Mapping[str, str] | None) -> str | None:
    if headers is None:
        return None
    subject = f'headers of "{topic}"'
    if not isinstance(headers, Mapping) or not all(isinstance(value, str) for value in headers.values()):
        raise payload_invalid(subject, "$", "must be a mapping of strings")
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

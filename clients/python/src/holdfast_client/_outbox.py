"""Checks and encodes the events that the application publishes."""

import base64
import hashlib
import os
import uuid
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from typing import Literal, cast

from ._checks import TEN_YEARS_MS, as_text, check, is_count, is_delay, is_name, is_one_of
from ._database import DEFAULT_SCHEMA, Database
from ._json import encode_json, encode_payload, payload_invalid
from ._outbox_rows import Row, insert_rows
from ._repeats import note_published
from ._schema import begin_write
from ._tracing import active_trace
from ._types import Payload
from .errors import InvalidArgumentError

_HEADERS_LIMIT_BYTES = 16_384
_FOREVER_MS = 100 * TEN_YEARS_MS
_RETENTION_HEADER = "holdfast-retention"
_RESERVED_HEADERS = ("holdfast-record", "holdfast-routing-key", _RETENTION_HEADER)


@dataclass(frozen=True)
class NewEvent:
    """An event for `publish_many`. Its fields are the arguments of `publish`."""

    type: str
    data: Payload
    _: KW_ONLY
    key: str | int | uuid.UUID
    subject: str | None = None
    id: str | uuid.UUID | None = None
    headers: Mapping[str, str] | None = None
    delay_ms: int | datetime = 0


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
    event = NewEvent(type, data, key=key, subject=subject, id=id, headers=headers, delay_ms=delay_ms)
    _check_topic("publish", topic, order, max_payload_bytes, retention_ms)
    row = _row_of(topic, event, max_payload_bytes, retention_ms)
    await _add(db, "publish", topic, {"": row}, order, schema)
    return row.id


async def publish_many(
    db: Database,
    /,
    topic: str,
    events: Iterable[NewEvent],
    *,
    order: Literal["publish", "commit"] = "publish",
    max_payload_bytes: int = 1_048_576,
    retention_ms: int | Literal[False] | None = None,
    schema: str = DEFAULT_SCHEMA,
) -> list[str]:
    """Like `publish` for each event in turn, but one statement inserts them all. Returns their ids.

    If an event is invalid, raises InvalidArgumentError with its index, and saves none of them.
    """
    _check_topic("publish_many", topic, order, max_payload_bytes, retention_ms)
    check("publish_many", isinstance(events, Iterable) or "events must be a list of NewEvent")
    rows = {}
    for index, event in enumerate(events):
        place = f" at index {index}"
        check(f"publish_many{place}", isinstance(event, NewEvent) or "the event must be a NewEvent")
        rows[place] = _row_of(topic, event, max_payload_bytes, retention_ms, place)
    await _add(db, "publish_many", topic, rows, order, schema)
    return [row.id for row in rows.values()]


def _check_topic(call: str, topic: str, order: str, max_payload_bytes: int, retention_ms: int | None) -> None:
    check(
        call,
        is_name("topic", topic),
        retention_ms is None
        or retention_ms is False
        or is_count("retention_ms", retention_ms, 0, TEN_YEARS_MS),
        is_one_of("order", order, ("publish", "commit")),
        is_count("max_payload_bytes", max_payload_bytes, 1, 268_435_456),
    )


def _row_of(topic: str, event: NewEvent, limit_bytes: int, retention_ms: int | None, place: str = "") -> Row:
    """`place` tells the reader of an error which event of a list is meant."""
    is_number = isinstance(event.key, int) and not isinstance(event.key, bool)
    key = str(int(event.key)) if is_number else as_text(cast(str, event.key))
    id = as_text(_random_id() if event.id is None else event.id)
    check(
        f"publish{place}",
        is_name("type", event.type),
        is_name("key", key),
        event.subject is None or is_name("subject", event.subject, 400),
        is_name("id", id),
        is_delay("delay_ms", event.delay_ms),
    )
    body = {"type": event.type, "data": event.data}
    text = encode_payload(f'event "{event.type}" of "{topic}"{place}', body, limit_bytes, has_envelope=True)
    headers = _headers(f'headers of "{topic}"{place}', event.headers, retention_ms, event.subject)
    return Row(id, topic, key, text, headers, event.id is None, event.delay_ms)


async def _add(db: Database, call: str, topic: str, rows: Mapping[str, Row], order: str, schema: str) -> None:
    """`rows` has the row for each `place` of `_row_of`."""
    await begin_write(db, call, schema)
    named = [(place, row.id, row.payload) for place, row in rows.items() if not row.has_random_id]
    if named:
        await note_published(db, topic, named)
    # A Session's pending changes must lock their rows before an event gets its sequence number.
    await db.flush()
    await insert_rows(db, schema, list(rows.values()), locks_keys=order == "commit")


def _random_id() -> str:
    """Returns what `str(uuid.uuid4())` does, in a third of the time."""
    digits = os.urandom(16).hex()
    variant = "89ab"[int(digits[16], 16) % 4]
    return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-{variant}{digits[17:20]}-{digits[20:]}"


def _headers(
    subject: str, headers: Mapping[str, str] | None, retention_ms: int | None, person: str | None
) -> str | None:
    if headers is None and retention_ms is None and person is None and not active_trace():
        return None
    if headers is None:
        headers = {}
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

"""Handles an event once, however often it is delivered."""

import json
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from typing import Any

from ._callbacks import run_callback
from ._checks import TEN_YEARS_MS, check, invalid, is_count, is_name
from ._commits import UNFINISHED, unfinished
from ._database import DEFAULT_SCHEMA, Database, Statement
from ._declared_types import DeclaredType, parameter_type
from ._json import copy_json
from ._keys import key_of
from ._schema import begin_write, check_version
from ._structs import is_struct, write_struct
from ._tracing import continue_trace, trace_in
from .errors import InvalidArgumentError, InvalidEventError

EVENT_RETENTION_MS = 7 * 86_400_000
_TYPE_MARK = "type:"


@dataclass(frozen=True)
class Event[Data = Any]:
    """A published event. `topic`, `type` and `id` identify it.

    `key` only determines the order, and many events can share it. A handler that annotates its parameter as
    `Event[Order]` receives `data` as that struct of its Thrift IDL.
    """

    topic: str
    type: str
    data: Data
    id: str
    key: str | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    consumer: str | None = field(default=None, kw_only=True, compare=False)
    """The name of the service or consumer that is handling the event."""
    record_id: str | None = field(default=None, kw_only=True, compare=False, repr=False)
    """Differs from `id` if the consumer has already handled an event of another type with that id."""

    @property
    def idempotency_key(self) -> str:
        """A UUID for a call to another system. All deliveries of this event to this consumer share it."""
        if self.consumer is None:
            raise invalid("idempotency_key", "the event has no consumer; use it in a handler")
        return key_of("\0".join([self.consumer, self.topic, self.record_id or self.id]))

    @classmethod
    def from_payload(
        cls,
        payload: object,
        *,
        topic: str,
        id: str,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Event:
        """Reads the body of a broker's message, as JSON text or parsed. Raises InvalidEventError."""
        try:
            body = json.loads(payload) if isinstance(payload, (str, bytes)) else payload
        except ValueError, RecursionError:
            body = None
        if not isinstance(body, dict) or not isinstance(body.get("type"), str) or "data" not in body:
            raise InvalidEventError("the payload must be an object with type and data")
        return cls(topic, body["type"], body["data"], id, key, headers or {})


async def handle(
    db: Database,
    /,
    event: Event,
    work: Callable[[Event], object],
    *,
    consumer: str,
    retention_ms: int = EVENT_RETENTION_MS,
    schema: str = DEFAULT_SCHEMA,
) -> bool:
    """Runs `work(event)` in your open transaction. Returns False if `consumer` has already handled the event.

    If `work` raises, its writes and the idempotency record are rolled back, even if you catch the error.
    Acknowledge the message after you have committed. The event is remembered for `retention_ms`.
    """
    check("handle", isinstance(event, Event) or "event must be an Event")
    with event_span(event, consumer):
        declared = parameter_type(work, 0, is_wrapped=True)
        return await handle_once(
            db, event, work, declared, consumer=consumer, retention_ms=retention_ms, schema=schema
        )


def event_span(event: Event, consumer: str) -> AbstractContextManager[None]:
    attributes = {
        "messaging.system": "holdfast",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": event.topic,
        "messaging.consumer.group.name": consumer,
        "messaging.message.id": event.id,
    }
    trace = trace_in(event.headers) if isinstance(event.headers, Mapping) else {}
    return continue_trace(trace, f"process {event.topic}", "CONSUMER", attributes)


async def handle_once(
    db: Database,
    event: Event,
    work: Callable[[Event], object],
    declared: DeclaredType | None,
    *,
    consumer: str,
    retention_ms: int,
    schema: str,
) -> bool:
    """Like `handle`, without a span. A `Service` opens the span itself, so that it includes the commit."""
    check("handle", is_name("id", event.id, 400), is_name("topic", event.topic, 160))
    check("handle", is_count("retention_ms", retention_ms, 1_000, TEN_YEARS_MS))
    scope, type_mark = consumer_scope(consumer), f"{_TYPE_MARK}{event.type}"
    table, where = db.table(schema, "idempotency_record"), "where scope = ? and id = ? and phase = ?"
    first_mark = type_mark if db.is_postgres else UNFINISHED

    def insert(record_id: str) -> Statement:
        """A concurrent duplicate blocks on the primary key until this transaction ends."""
        return Statement(
            f"insert into {table} (scope, id, phase, epoch, result, recorded_at_ms, retention_ms)"
            f" values (?, ?, ?, 0, ?, {db.now_ms}, ?) on conflict (scope, id, phase) do nothing returning id",
            (scope, record_id, event.topic, first_mark, retention_ms),
        )

    async def read(record_id: str) -> str:
        rows = await db.run(f"select result from {table} {where}", scope, record_id, event.topic)
        return str(rows[0][0] or "") if rows else ""

    await begin_write(db, "handle", schema)
    async with db.savepoint(insert(event.id)) as (is_new, _):
        record_id = event.id
        stored = None if is_new else await read(record_id)
        if stored is not None and stored.startswith(_TYPE_MARK) and stored != type_mark:
            record_id = key_of(f"{event.id}\0{event.type}")  # as in event-records.ts
            text, values = insert(record_id)
            stored = None if await db.run(text, *values) else await read(record_id)
        if stored == UNFINISHED:
            raise unfinished("the handler of this event")
        if stored is None:
            data, headers = _read_data(event, declared), dict(event.headers)
            copied = replace(event, data=data, headers=headers, consumer=consumer, record_id=record_id)
            await run_callback(db, lambda: work(copied))
            if first_mark == UNFINISHED:
                await db.run(
                    f"update {table} set result = ? {where}", type_mark, scope, record_id, event.topic
                )
    return stored is None


def _read_data(event: Event, declared: DeclaredType | None) -> Any:
    """Returns a new value, so that a retry after a rollback does not see the handler's changes to it."""
    if declared is None:
        return write_struct(event.data) if is_struct(event.data) else copy_json(event.data)
    try:
        return declared.read(f'data of the event "{event.type}"', event.data)
    except InvalidArgumentError as error:
        raise InvalidEventError(error.message) from None


async def prune_handled(db: Database, /, *, schema: str = DEFAULT_SCHEMA) -> int:
    """Deletes up to 1,000 expired records, as a worker does. Commit and repeat until it returns 0."""
    await check_version(db, schema)
    table = db.table(schema, "idempotency_record")
    expires = "recorded_at_ms + retention_ms"
    # Skip the barrier rows that saga runners write, because only the runner knows if they are still needed.
    rows = (
        f"{table} where scope not like 'participant/work/%' and {expires} < (select {db.now_ms})"
        f" order by {expires} limit 1000"
    )
    is_selected = (
        f"ctid = any(array(select ctid from {rows} for update skip locked))"
        if db.is_postgres
        else f"(scope, id, phase) in (select scope, id, phase from {rows})"
    )
    return len(await db.run(f"delete from {table} where {is_selected} returning id"))


def consumer_scope(consumer: str) -> str:
    check("handle", is_name("consumer", consumer, 150))
    return "inbox/" + consumer

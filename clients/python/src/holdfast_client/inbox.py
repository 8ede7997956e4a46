"""Handles a message once, however often the broker delivers it."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Generic, Literal, TypeVar

from ._checks import check, is_name
from ._json import payload_invalid
from ._layers import finished, layer_of
from ._prune import prune_idempotency_records
from .tables import DEFAULT_TABLES, Tables

T = TypeVar("T")


@dataclass(frozen=True)
class Message:
    """A delivered message, identified by `id` and `topic`. Your callback receives all fields unchanged.

    `payload` is the JSON text that the broker delivered, or its parsed value. `type` and `data` read the
    event in it, and raise PAYLOAD_INVALID if it is not an event.
    """

    id: str
    topic: str
    payload: Any = None
    key: str | None = None
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def type(self) -> str:
        return str(self._event()["type"])

    @property
    def data(self) -> Any:
        return self._event()["data"]

    def _event(self) -> dict[str, Any]:
        try:
            event = json.loads(self.payload) if isinstance(self.payload, (str, bytes)) else self.payload
        except ValueError:
            event = None
        if isinstance(event, dict) and isinstance(event.get("type"), str) and "data" in event:
            return event
        raise payload_invalid(f'message of "{self.topic}"', "$", "must be an object with type and data")


@dataclass(frozen=True)
class Handled(Generic[T]):
    """The outcome of `handle`. `result` is the return value of your callback, or None for a duplicate."""

    kind: Literal["handled", "duplicate"]
    result: T | None = None


def handle(
    cursor: object,
    message: Message,
    work: Callable[[Message], T],
    *,
    group: str = "default",
    tables: Tables = DEFAULT_TABLES,
) -> Handled[T]:
    """Runs `work(message)` in your open transaction, unless `group` has handled the message.

    If `work` raises, its writes and the idempotency record are rolled back, even if you catch the error.
    Acknowledge the message after you have committed.
    """
    check("handle", isinstance(message, Message) or "message must be a Message")
    check("handle", is_name("id", message.id, 400), is_name("topic", message.topic, 160))
    scope = _scope_of(group)
    layer = layer_of(cursor, tables)
    db = layer.join("handle")
    with layer.savepoint(db):
        # A concurrent duplicate blocks on the primary key until this transaction ends.
        inserted = db.run(
            f"insert into {db.table('idempotency_record')} (scope, id, phase, epoch, recorded_at_ms)"
            f" values (?, ?, ?, 0, {db.now_ms}) on conflict do nothing",
            scope,
            message.id,
            message.topic,
        )
        if inserted.changed == 0:
            return Handled("duplicate")
        return Handled("handled", finished(work(message)))


def prune_handled(
    cursor: object,
    *,
    group: str = "default",
    window_ms: int = 7 * 86_400_000,
    limit: int = 1_000,
    tables: Tables = DEFAULT_TABLES,
) -> int:
    """Deletes up to `limit` expired records of handled messages.

    Commit after each call, and repeat the call until it returns 0.
    """
    return prune_idempotency_records(cursor, tables, _scope_of(group), window_ms, limit)


def _scope_of(group: str) -> str:
    check("inbox", is_name("group", group, 150))
    return "inbox/" + group

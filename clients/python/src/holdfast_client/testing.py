"""Lets a test assert what was published. Do not run a worker, because it would empty the outbox."""

import json

from ._connect import awaitable, blocking
from ._database import DEFAULT_SCHEMA, Database
from ._inbox import Event

__all__ = ["clear", "clear_async", "published", "published_async"]


async def _published(
    db: Database, /, topic: str | None = None, *, schema: str = DEFAULT_SCHEMA
) -> list[Event]:
    """Returns the events that this connection sees in the outbox, in order. Delayed events come last."""
    columns = "topic, payload, message_id, message_key, headers"
    rows = await db.run(f"select {columns} from {db.table(schema, 'outbox')} order by sequence")
    rows += await db.run(f"select {columns} from {db.table(schema, 'outbox_later')} order by due_at_ms, id")
    return [
        Event.from_payload(payload, topic=name, id=id, key=key, headers=json.loads(headers or "{}"))
        for name, payload, id, key, headers in rows
        if topic in (None, name)
    ]


async def _clear(db: Database, /, *, schema: str = DEFAULT_SCHEMA) -> None:
    """Deletes all events, starts, idempotency records and fences. Use it between tests that commit."""
    for name in ("outbox", "outbox_later", "work_request", "idempotency_record", "fence"):
        await db.run(f"delete from {db.table(schema, name)}")


published, published_async = blocking(_published), awaitable(_published)
clear, clear_async = blocking(_clear), awaitable(_clear)

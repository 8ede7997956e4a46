"""The API for SQLAlchemy's `AsyncSession`, psycopg's async connection and asyncpg."""

from . import _fence, _inbox, _migrate, _once, _outbox, _starts
from ._connect import awaitable
from ._http import AsyncService as Service
from ._types import AsyncConnection as Connection

publish = awaitable(_outbox.publish)
publish_many = awaitable(_outbox.publish_many)
submit = awaitable(_starts.submit)
start_work = awaitable(_starts.start_work)
once = awaitable(_once.once)
handle = awaitable(_inbox.handle)
prune_handled = awaitable(_inbox.prune_handled)
check_fence = awaitable(_fence.check_fence)
migrate = awaitable(_migrate.migrate)

__all__ = [
    "Connection",
    "Service",
    "check_fence",
    "handle",
    "migrate",
    "once",
    "prune_handled",
    "publish",
    "publish_many",
    "start_work",
    "submit",
]

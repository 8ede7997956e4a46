"""Makes a lock that is acquired inside `once`, a handler or a step protect its transaction until the commit.

The application may commit long after its function has returned, and Holdfast does not see that. So the
transaction takes two locks of PostgreSQL, which end with it:

- An advisory lock on the name, before it asks for the distributed lock. Other transactions wait there, where
  PostgreSQL detects deadlocks, and this one can take the distributed lock again.
- The row of the fence. Holders that acquired the lock before their transaction wait there.

SQLite needs neither, because the transaction already has the write lock. Above read committed, waiting would
not refresh the snapshot, and PostgreSQL itself prevents lost updates.
"""

import asyncio
import hashlib
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING

from ._fence_row import FencedLock, store_token
from .errors import LockNotAcquiredError

if TYPE_CHECKING:
    from ._database import Database

_LOCK_TIMEOUT_MAX_MS = 2**31 - 1
_work: ContextVar[RunningWork | None] = ContextVar("holdfast_work", default=None)


class RunningWork:
    """One call of the application's function in a transaction on PostgreSQL."""

    def __init__(self, db: Database) -> None:
        self.db = db
        self.thread = threading.get_ident()
        self.has_ended = False
        self._turn = asyncio.Lock()  # tasks share the connection

    async def wait_for_turn(self, name: str, wait_ms: int | None) -> bool:
        """Takes the advisory lock. Returns whether `fence` must follow."""
        digest = hashlib.sha256(f"holdfast lock {self.db.schema} {name}".encode()).digest()
        key = f"({int.from_bytes(digest[:8], 'big', signed=True)})::bigint"
        take = (
            f"select pg_try_advisory_xact_lock({key}), has_table_privilege(oid, 'update')"
            " from pg_catalog.pg_class where relname = 'holdfast_fence'"
            " and relnamespace = (select oid from pg_catalog.pg_namespace where nspname = ?)"
            " and current_setting('transaction_isolation') = 'read committed'"
        )
        async with self._turn:
            rows = await self.db.run(take, self.db.schema)
            if rows and not rows[0][0] and wait_ms != 0:
                await self.db.run(_wait_statement(key, wait_ms))
                rows = await self.db.run(take, self.db.schema)
        if rows and not rows[0][0]:
            raise LockNotAcquiredError(
                f'lock "{name}" was not acquired, because the transaction of its last holder is still open',
                code="LOCK_NOT_ACQUIRED",
                details={"name": name},
            )
        return bool(rows and rows[0][1])

    async def fence(self, lock: FencedLock) -> None:
        async with self._turn:
            await store_token(self.db, self.db.schema, lock, expires=True)


@contextmanager
def running_work(db: Database) -> Iterator[None]:
    work = RunningWork(db)
    token = _work.set(work if db.is_postgres else _work.get())
    try:
        yield
    finally:
        work.has_ended = True  # a task inherits the variable, and may outlive the work
        _work.reset(token)


def current_work(is_async: bool) -> RunningWork | None:
    """Returns the work that has led to this call, if the caller can use its connection."""
    work = _work.get()
    if work is None or work.has_ended or work.thread != threading.get_ident():
        return None
    return work if is_async or not work.db.is_async else None


def _wait_statement(key: str, wait_ms: int | None) -> str:
    """Waits for the advisory lock. A timeout leaves the transaction usable."""
    timeout_ms = 0 if wait_ms is None else min(wait_ms, _LOCK_TIMEOUT_MAX_MS)
    return f"""
        do $$
        declare before text default current_setting('lock_timeout');
        begin
          perform set_config('lock_timeout', '{timeout_ms:d}', true);
          perform pg_advisory_xact_lock({key});
          perform set_config('lock_timeout', before, true);
        exception when lock_not_available then null;
        end $$"""

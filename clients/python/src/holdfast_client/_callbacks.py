"""Calls the function of `once`, a handler or a step, and guards it against *stray writes*.

A stray write is sent in the function's context, but on another connection of the same pool. If the function
waits for it, it is part of the function's work, but would not be rolled back, so a retry would repeat it. If
the function does not wait, it belongs to a logger or to other work. The rule is that of outside-write.ts:

- In the function's own thread or task, the function certainly waits, so the write is refused at once.
- Elsewhere, the write is held back. It is sent once the function has ended, and refused if the function
  neither ends nor sends a statement for `_WAIT_SECONDS`.

If the text does not show whether a statement writes, it runs in a transaction, and PostgreSQL is asked before
that commits. A write is never redirected to the function's connection, because it may be meant to survive a
rollback.
"""

import asyncio
import logging
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import cached_property
from typing import Any

from ._coroutines import current_runner
from ._database import Database
from ._driver_errors import causes_of
from ._guards import guards, has_written, in_transaction, outside
from ._hooks import install_hooks
from ._sql_text import Effect, controls_transaction
from .errors import UnsupportedError

_WAIT_SECONDS = 5  # longer than most calls to other services, during which a function sends no statement
_POLL_SECONDS = 0.01
_PROBLEM = (
    "this write is outside the transaction of its function, so a retry would repeat it; use the function's"
    " own connection, which `with service.transaction()` also gives to other code, or put the write inside"
    " `with outside()` if it must survive a rollback"
)


async def run_callback(db: Database, work: Callable[[], object]) -> Any:
    """The caller must have opened a savepoint."""
    callback = Callback(db)
    token = guards.set((*guards.get(), callback))
    try:
        return await db.run_work(work)
    finally:
        callback.has_ended = True  # a task inherits the guard, and may outlive the function
        guards.reset(token)


def stray_write_in(error: BaseException) -> UnsupportedError | None:
    """Returns the refusal of a write, even if the application has wrapped it in an error of its own."""
    return next(
        (e for e in causes_of(error) if isinstance(e, UnsupportedError) and e.message == _PROBLEM), None
    )


class Callback:
    """One call of the application's function."""

    watches_reads = False
    watches_fetches = True

    def __init__(self, db: Database) -> None:
        self.db = db
        self.thread = threading.get_ident()
        self.has_ended = False
        self._runner = current_runner()
        self.pool = db.pool
        self._active_at = 0.0
        self._refusals = 0
        if self.pool is not None:
            self._connection = db.driver_connection
            install_hooks(type(db))

    @cached_property
    def turn(self) -> asyncio.Lock:
        """For statements that Holdfast adds on behalf of the function's tasks, which share the connection."""
        return asyncio.Lock()

    def watches(self, db: Database) -> bool:
        if self.has_ended or self.pool is None or db.pool != self.pool:
            return False
        if db.driver_connection is self._connection:
            self._active_at = time.monotonic()
            return False
        return True

    @asynccontextmanager
    async def around(self, db: Database, text: str, effect: Effect) -> AsyncIterator[None]:
        if effect is Effect.WRITES or controls_transaction(text):
            await self._hold(db)
            yield
            return
        async with in_transaction(db):
            yield
            if await has_written(db):
                try:
                    await self._hold(db)
                except UnsupportedError:
                    with outside():
                        await db.abort()  # the application may catch the error, and commit
                    raise

    async def _hold(self, db: Database) -> None:
        """Returns when the function has ended. Raises UNSUPPORTED if it waits for this write."""
        is_blocking = threading.get_ident() == self.thread and not db.can_yield
        if not is_blocking and current_runner() != self._runner:
            since, refusals = time.monotonic(), self._refusals
            # One refusal ends a `gather`, and thereby the function, so it must refuse the others too.
            while refusals == self._refusals:
                if self.has_ended:
                    return
                if time.monotonic() > max(since, self._active_at) + _WAIT_SECONDS:
                    self._refusals += 1
                else:
                    await db.pause(_POLL_SECONDS)
        with outside():  # the caller may swallow the error, and the log may go to the database
            logging.getLogger("holdfast").error("refused a write: %s", _PROBLEM)
        raise UnsupportedError(_PROBLEM)

"""The guards that watch the application's own statements, while its callback runs or it holds a lock.

Guards follow the context of the caller, so they reach its tasks, and the threads that have copied that
context. `_hooks` makes the database libraries report their statements.
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    asynccontextmanager,
    contextmanager,
)
from contextvars import ContextVar
from typing import Any, Protocol

from ._database import Database
from ._sql_text import Effect, effect_of


class Guard(Protocol):
    @property
    def watches_reads(self) -> bool: ...

    @property
    def watches_fetches(self) -> bool:
        """A cursor on the server runs its query when it is read, and not when it is declared."""

    def watches(self, db: Database) -> bool:
        """Sees every statement. Returns whether `around` must surround it if it may write."""

    def around(self, db: Database, text: str, effect: Effect) -> AbstractAsyncContextManager[None]: ...


guards: ContextVar[tuple[Guard, ...]] = ContextVar("holdfast_guards", default=())
joinable: ContextVar[tuple[Any, ...]] = ContextVar("holdfast_joinable", default=())
"""The leases whose transactions `service.transaction()` joins."""
taken: ContextVar[tuple[Any, ...]] = ContextVar("holdfast_taken", default=())
"""The notes of `_open_transactions`."""


@contextmanager
def outside() -> Iterator[None]:
    """Runs the block as if no step, handler, `once` or lock had led to it.

    Its writes on other connections commit by themselves, so they survive a rollback, are repeated by a retry,
    and are not fenced. Use it for an audit row, or in a logging handler that writes to the database. It needs
    a free connection, and must not write rows that the surrounding transaction has locked.
    """
    tokens = guards.set(()), joinable.set(()), taken.set(())
    try:
        yield
    finally:
        guards.reset(tokens[0])
        joinable.reset(tokens[1])
        taken.reset(tokens[2])


def is_guarded(db: Database) -> bool:
    return any([guard.watches(db) for guard in guards.get()])


def guarding(db: Database, text: str, is_fetch: bool = False) -> AbstractAsyncContextManager[None] | None:
    """Returns the context manager in which the statement must run, if it needs one."""
    watching = [
        guard for guard in guards.get() if guard.watches(db) and (guard.watches_fetches or not is_fetch)
    ]
    if not watching or (effect := effect_of(text)) is Effect.NONE:
        return None
    if effect is Effect.READS and not any(guard.watches_reads for guard in watching):
        return None
    return _around(watching, db, text, effect)


@contextmanager
def without_guards_of(db: Database) -> Iterator[None]:
    """For a guarded statement of an ORM, whose driver would report it to the same guards again."""
    token = guards.set(tuple(guard for guard in guards.get() if not guard.watches(db)))
    try:
        yield
    finally:
        guards.reset(token)


@asynccontextmanager
async def _around(watching: list[Guard], db: Database, text: str, effect: Effect) -> AsyncIterator[None]:
    with outside():
        await db.open()
    if effect is Effect.MAY_WRITE and not db.is_postgres:
        effect = Effect.READS  # a function of SQLite does not write
    async with AsyncExitStack() as stack:
        for guard in watching:
            if effect is not Effect.READS or guard.watches_reads:
                await stack.enter_async_context(guard.around(db, text, effect))
        yield


@asynccontextmanager
async def in_transaction(db: Database) -> AsyncIterator[None]:
    """Gives a statement a transaction if it would commit by itself, so that a guard can still undo it."""
    if not db.commits_each_statement():
        yield
        return
    async with db.driver_transaction():
        yield


async def has_written(db: Database) -> bool:
    """The comment keeps Pgpool-II from asking a standby."""
    text = "/*NO LOAD BALANCE*/select 1 where pg_current_xact_id_if_assigned() is not null"
    with outside():
        return bool(await db.run(text))

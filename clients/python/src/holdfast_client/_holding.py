"""Fences the writes of a lock's holder, by the rule of automatic-fence.ts in TypeScript.

1. When the lock is granted, its token is *recorded*, and that commits by itself.
2. Each write of the holder follows a *check* in the same transaction, which locks the row `for share`.

If a former holder's check comes before the record, the record waits for its commit, so the new holder reads
what it wrote. Otherwise the check fails. A lock therefore protects a transaction that it has checked until
the commit, even if it is released earlier. A transaction can read in the block and write after it, as an ORM
does when it flushes, so reads are checked too, and so is each transaction that the caller has open at the end
of the block. Tasks and threads that the block has started keep the guard, so their later writes are checked.

The grant cannot record the token if the pool is full, or if the caller's own transaction has the row. The
record then precedes the holder's next statement, read or write, on the connection of that statement. If
the caller's transaction has only checked the row, for an earlier hold of the same lock, another connection
would wait for it forever. Nobody has recorded a token since, so the new hold *continues* the earlier one.
"""

import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar, Token
from typing import Any

from ._database import Database
from ._drivers import is_idle
from ._fence_row import (
    RENEWAL_MS,
    RETENTION_MS,
    Grant,
    check_token,
    is_row_shared,
    read_row,
    record_token,
    snapshot_error,
    stale_error,
)
from ._fenced_databases import FencedDatabase
from ._guards import Guard, guards, has_written, in_transaction, outside
from ._schema import check_version
from ._sql_text import Effect
from .errors import HoldfastError, LockLostError, LockNotAcquiredError, TransactionConflictError

_BRIEF_WAIT_MS = 100
_LOCK_TIMEOUT_MAX_MS = 2**31 - 1

_checked_on: ContextVar[tuple[tuple[Holding, Any], ...]] = ContextVar("holdfast_checked_on", default=())
"""The locks that this caller has released, each with a connection whose transaction was still open."""


class Holding:
    watches_fetches = False

    def __init__(
        self,
        grant: Grant,
        schema: str,
        confirm: Callable[[], Awaitable[bool]],
        valid_until: Callable[[], float],
    ) -> None:
        self._grant, self._schema = grant, schema
        """If this hold continues an earlier one, `_grant` is the earlier grant."""
        self._own_grant = grant
        self._has_ended = False
        self._token: Token[tuple[Guard, ...]] | None = None
        self._confirm, self._valid_until = confirm, valid_until
        self._database: FencedDatabase | None = None
        self._resource = grant.name
        self._recorded_at: float | None = None
        self._connections: set[Any] = set()
        self._kept: set[Any] = set()
        """Those of `_connections` whose transactions the caller itself had open at the end of the block."""

    async def record(self, db: Database, schema: str | None = None) -> None:
        """Records the token in the transaction of `db`. Raises StaleFenceError.

        A higher token may come from an engine that has since been recreated. If the engine confirms the lock
        *after* that token was read, nobody can have had it since the grant, so this holder replaces that row.
        """
        grant, schema, replaces = self._grant, schema or self._schema, None
        await check_version(db, schema)
        while (row := await record_token(db, schema, grant, replaces)).holder != grant.holder:
            if not grant.may_restart or row.holder == replaces or not await self._confirm():
                raise stale_error(grant, row.token)
            replaces = row.holder
        self._resource = row.resource

    async def begin(self, database: FencedDatabase, wait_ms: int) -> None:
        """Records the token, and guards the statements in the caller's context."""
        name = self._grant.name
        still_used = [pair for pair in _checked_on.get() if pair[0]._is_of(name) and not _has_ended(pair[1])]
        earlier = [holding for holding, one in still_used if one in holding._kept]
        may_wait_for_itself = bool(still_used)
        with outside():
            async with database.free_connection() as db:
                if db is not None and not is_idle(db.driver_connection):
                    await self._catch_up(db)
                elif db is not None and not (earlier and await self._continue(db, earlier)):
                    try:
                        await self._record_alone(db, _BRIEF_WAIT_MS if may_wait_for_itself else wait_ms)
                    except TransactionConflictError as error:
                        if error.code == "LOCK_TIMEOUT" and not may_wait_for_itself:
                            raise still_open(name) from None
        self._database = database
        # A task that an earlier block has started may take the lock itself.
        others = (g for g in guards.get() if not (isinstance(g, Holding) and g._has_ended and g._is_of(name)))
        self._token = guards.set((*others, self))

    async def keep_open_transactions(self) -> None:
        """Checks the transactions that outlast the block. A failed check aborts its transaction."""
        if self._database is not None:
            await self._database.with_open_transactions(self._keep)

    def end(self) -> None:
        """Ends the guard for the code after the block, but not for the tasks that have inherited it."""
        if self._token is None:
            return
        others = tuple(guard for guard in guards.get() if guard is not self)
        try:
            guards.reset(self._token)
        except ValueError:  # a framework has entered the block in another context, which may go on
            self._database = None
        guards.set(others)
        self._token, self._has_ended = None, True
        used = [*_checked_on.get(), *((self, one) for one in self._connections.copy())]
        _checked_on.set(tuple(pair for pair in used if not _has_ended(pair[1]))[-100:])

    @property
    def watches_reads(self) -> bool:
        return not self._has_ended

    def watches(self, db: Database) -> bool:
        return self._database is not None and self._database.has(db)

    @asynccontextmanager
    async def around(self, db: Database, text: str, effect: Effect) -> AsyncIterator[None]:
        if effect is not Effect.READS or self._recorded_at is None:
            await self._prepare(db)
        if effect is not Effect.READS:
            async with in_transaction(db):
                await self._check(db)
                yield
            return
        # On SQLite, a check takes the only write lock, which the holder's other connections may need.
        if db.is_postgres and not db.is_busy and not db.commits_each_statement():
            await self._check(db, is_read=True)
        yield

    async def _keep(self, transactions: list[Database]) -> None:
        errors: list[HoldfastError] = []
        for db in sorted(transactions, key=lambda db: db.driver_connection not in self._connections):
            try:
                await db.open()
                if db.is_busy or db.commits_each_statement():
                    continue
                await self._prepare(db)
                await self._check(db)
                self._kept.add(db.driver_connection)
                if self._recorded_at is None:  # the others would wait for this one's record
                    break
            except HoldfastError as error:
                if error.code not in ("TRANSACTION_ABORTED", "STORE_UNAVAILABLE"):  # those cannot commit
                    errors.append(error)
        if errors:
            raise errors[0]

    async def _prepare(self, db: Database) -> None:
        # The row of a later holder may have expired by now, so no check could show whether there was one.
        if time.monotonic() - self._valid_until() > (RETENTION_MS - RENEWAL_MS) / 1_000:
            raise LockLostError(f'lock "{self._grant.name}" (token {self._grant.token}) is no longer held')
        if self._recorded_at is None or time.monotonic() - self._recorded_at > RENEWAL_MS / 1_000:
            with outside():
                await self._catch_up(db)

    async def _check(self, db: Database, is_read: bool = False) -> None:
        with outside():
            grant, own = self._grant, self._own_grant
            if grant is not own and (row := await read_row(db, self._schema, own)):
                grant = own if row.holder == own.holder else grant  # `check_fence` records the own token
            await check_token(db, self._schema, grant, self._resource, is_read)
        self._note_use(db)

    def _is_of(self, name: str) -> bool:
        return self._grant.name == name

    async def _continue(self, db: Database, earlier: list[Holding]) -> bool:
        """Adopts the recorded grant of an earlier hold, if a transaction still has its check."""
        async with db.driver_transaction():
            row = await read_row(db, self._schema, self._grant)
            last = next((one for one in reversed(earlier) if row and one._grant.holder == row.holder), None)
            if last is None or not await is_row_shared(db, self._schema, last._resource):
                return False
        self._grant, self._resource = last._grant, last._resource
        self._recorded_at = -math.inf if last._recorded_at is None else last._recorded_at
        return True

    async def _must_postpone(self, db: Database) -> bool:
        """A renewal would wait for the holder's other transaction, whose check preserves the row anyway."""
        return self._recorded_at is not None and await is_row_shared(db, self._schema, self._resource)

    def _note_use(self, db: Database) -> None:
        """Remembers the connections whose transactions may have locked the row."""
        self._connections = {one for one in self._connections.copy() if not _has_ended(one)}
        self._connections.add(db.driver_connection)

    async def _record_alone(self, db: Database, wait_ms: int | None) -> None:
        """The connection must be idle, and is idle again afterwards."""
        began_at = time.monotonic()
        async with db.driver_transaction():
            if await self._must_postpone(db):
                return
            if db.is_postgres:
                # The commit of the first write that relies on the record flushes it too.
                await db.run(
                    "/*NO LOAD BALANCE*/select set_config('synchronous_commit', 'off', true),"
                    " set_config('lock_timeout', coalesce(?, current_setting('lock_timeout')), true)",
                    None if wait_ms is None else str(min(max(wait_ms, _BRIEF_WAIT_MS), _LOCK_TIMEOUT_MAX_MS)),
                )
            await self.record(db)
        self._recorded_at = began_at

    async def _catch_up(self, db: Database) -> None:
        """Makes sure that the token is recorded before the next statement on this connection."""
        if is_idle(db.driver_connection):
            return await self._record_alone(db, None)
        row = await read_row(db, self._schema, self._grant)
        if row is not None and row.holder == self._grant.holder and row.is_fresh:
            self._resource = row.resource
            if db.is_postgres and not await has_written(db):  # so the record has committed
                self._recorded_at = time.monotonic()
            return
        if row is None or row.holder != self._grant.holder:
            await refuse_older_snapshot(db, self._grant.name)
        elif await self._must_postpone(db):
            return
        await self.record(db)
        self._note_use(db)


async def refuse_older_snapshot(db: Database, name: str) -> None:
    if db.is_postgres and await db.run(
        "/*NO LOAD BALANCE*/select 1 where current_setting('transaction_isolation') <> 'read committed'"
    ):
        raise snapshot_error(name)


def still_open(name: str) -> LockNotAcquiredError:
    message = f'lock "{name}" was not acquired, because the transaction of its last holder is still open'
    return LockNotAcquiredError(message, details={"name": name})


def _has_ended(connection: Any) -> bool:
    try:
        return is_idle(connection)
    except Exception:  # it is closed
        return True

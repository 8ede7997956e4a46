"""Connections of sqlite3, psycopg, psycopg2 and asyncpg, even behind the proxy of a tracer or a pool."""

import inspect
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import cache, lru_cache
from importlib import import_module
from itertools import groupby
from typing import Any

from ._coroutines import settle
from ._database import Database, Rows, Statement, translated
from ._driver_errors import packages_of
from ._guards import is_guarded
from ._libpq import Libpq, libpq_for
from ._turns import Turn
from ._watch import watch_asyncpg, watch_psycopg
from .errors import UnsupportedError

# PGTransactionStatusType of libpq.
_IN_TRANSACTION, _IN_ERROR = 2, 3
_SEPARATOR = ";\n"


class _Dbapi(Database):
    """A DB-API connection. Each statement uses a new cursor from it, so that tracing wrappers see it."""

    def _is_autocommit(self) -> bool:
        return bool(self.given.autocommit)

    def _cursor(self) -> Any:
        return self.given.cursor()

    def _send(self, cursor: Any, text: str, values: Sequence[object]) -> object:
        return cursor.execute(text, values) if values else cursor.execute(text)

    async def _execute(self, text: str, values: Sequence[object]) -> Rows:
        cursor = self._cursor()
        try:
            await settle(self._send(cursor, text, values))
            rows = await settle(cursor.fetchall()) if cursor.description else []
            return [tuple(row.values() if isinstance(row, Mapping) else row) for row in rows]
        finally:
            await settle(cursor.close())

    async def _begin(self) -> None:
        if self._is_autocommit():
            await self.run("begin")

    async def _end(self, how: str) -> None:
        # In autocommit mode, the driver's commit() may do nothing.
        await (self.run(how) if self._is_autocommit() else settle(getattr(self.given, how)()))


class Sqlite(_Dbapi):
    placeholder = "?"

    def has_begun(self) -> bool:
        # With autocommit=False, the driver itself keeps a transaction open at all times.
        return self.given.in_transaction and self.given.autocommit is not False

    def _is_autocommit(self) -> bool:
        return is_sqlite_autocommit(self.given)

    def _cursor(self) -> Any:
        cursor = self.given.cursor()
        cursor.row_factory = None
        return cursor

    async def _enter(self) -> bool:
        return await enter_sqlite(self, self.given)


class Psycopg(_Dbapi):
    is_postgres = True
    sends_together = True

    def __init__(self, given: Any) -> None:
        super().__init__(given)
        kind: Any = given.__class__
        self._is_in_own_pipeline = False
        self._is_psycopg2, self.is_async = _traits_of(kind)
        if "RawCursor" in getattr(given.cursor_factory, "__name__", ""):
            self.placeholder = "$"

    def has_begun(self) -> bool:
        return (self.given.info if self._is_psycopg2 else self.given.pgconn).transaction_status in (
            _IN_TRANSACTION,
            _IN_ERROR,
        )

    @property
    def pool(self) -> object:
        """`_hooks` marks the connections that an engine of SQLAlchemy has handed out."""
        return getattr(self.given, "_pool", None) or getattr(self.given, "_holdfast_pool", None)

    @property
    def is_busy(self) -> bool:
        return bool(self.given.pgconn.pipeline_status)

    @property
    def driver_connection(self) -> Any:
        return self.given if self._is_psycopg2 else self.given.pgconn

    def commits_each_statement(self) -> bool:
        return self._is_autocommit() and not self.has_begun()

    async def address(self) -> object:
        if self._is_psycopg2:
            return self.given.info.host, self.given.info.port, self.given.info.dbname
        return self.given.pgconn.host, self.given.pgconn.port, self.given.pgconn.db

    def _libpq(self) -> Libpq | None:
        """Returns None if the statements must go through a cursor, for example so that a guard sees them."""
        kind: Any = type(self.given)
        libpq = None if self._is_psycopg2 else libpq_for(kind)
        return libpq if libpq is not None and libpq.fits(self.given) and not is_guarded(self) else None

    async def run(self, text: str, *values: object) -> Rows:
        if not values or (libpq := self._libpq()) is None:
            return await super().run(text, *values)
        with translated():
            return libpq.run(self.given, [*self._take_held_back(), Statement(text, values)])

    async def run_after(self, statements: Sequence[Statement], last: Statement | None) -> Rows:
        if last is None or (libpq := self._libpq()) is None:
            return await super().run_after(statements, last)
        with translated():
            return libpq.run(self.given, [*statements, last])

    async def _watch(self, turn: Turn) -> None:
        if self.is_async:
            watch_psycopg(self.identity)

    def _cursor(self) -> Any:
        if self._is_psycopg2:
            return self.given.cursor()
        self._refuse_pipeline()
        return self.given.cursor(row_factory=lambda _: tuple)

    def _refuse_pipeline(self) -> None:
        if self.given.pgconn.pipeline_status and not self._is_in_own_pipeline:
            raise UnsupportedError("pipeline mode hides the results of statements; leave it first")

    def _send(self, cursor: Any, text: str, values: Sequence[object]) -> object:
        if self._is_psycopg2 or values or _SEPARATOR not in text:
            return super()._send(cursor, text, values)
        return cursor.execute(text, prepare=False)  # joined statements cannot be prepared

    async def run_all(self, statements: Sequence[Statement]) -> None:
        """A connection either joins all commands of a savepoint to others, or none of them.

        The reason is that Pgpool-II sends joined statements only to the primary, but single ones to a
        standby too.
        """
        if self._is_psycopg2:  # it puts the values into the text, so all statements can be joined
            values = [value for statement in statements for value in statement.values]
            await self.run(_SEPARATOR.join(text for text, _ in statements), *values)
        elif self.is_async or not _has_pipeline():  # another task could get caught in a pipeline
            await _run_joined(self, statements)
        elif not statements[0].text.startswith("rollback") and (libpq := self._libpq()) is not None:
            with translated():  # psycopg must see a rollback, after which it discards its prepared statements
                libpq.run(self.given, statements)
        # A guard needs the results of its own statements, and psycopg logs a warning if a pipeline fails.
        elif is_guarded(self) or self.given.info.transaction_status == _IN_ERROR:
            await super().run_all(statements)
        else:
            self._refuse_pipeline()
            self._is_in_own_pipeline = True
            try:
                with translated(), self.given.pipeline():
                    await super().run_all(statements)
            finally:
                self._is_in_own_pipeline = False

    async def _enter(self) -> bool:
        if not self._is_autocommit() or self.has_begun():
            return True
        if self._is_psycopg2:
            await self.run("select 1")  # in `with connection:`, it sends BEGIN with the first statement
        return self.has_begun()


class Asyncpg(Database):
    is_async = True
    is_postgres = True
    sends_together = True
    placeholder = "$"

    @property
    def identity(self) -> object:
        return getattr(self.given, "_con", self.given)  # a pool hands out a proxy

    def has_begun(self) -> bool:
        return bool(self.given.is_in_transaction())

    @property
    def pool(self) -> object:
        connection: Any = self.identity
        return getattr(getattr(connection._proxy, "_holder", None), "_pool", None)

    @property
    def is_busy(self) -> bool:
        connection: Any = self.identity
        return bool(connection._stmt_exclusive_section._acquired)

    def commits_each_statement(self) -> bool:
        return not self.has_begun()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Uses asyncpg's transaction API, because asyncpg rejects nested transactions after a plain BEGIN."""
        transaction = self.given.transaction()
        with translated():
            await transaction.start()
        try:
            yield
        except BaseException:
            with suppress(Exception):  # a failed rollback must not hide the original error
                await transaction.rollback()
            raise
        with translated():
            await transaction.commit()

    async def _watch(self, turn: Turn) -> None:
        watch_asyncpg(self.identity)
        turn.is_returned = lambda: self.identity is None  # the pool detaches its proxy

    async def address(self) -> object:
        """asyncpg does not expose its database, so each connection is treated as a different database."""
        return id(self.given.get_settings()), self.given.get_server_pid()

    async def _execute(self, text: str, values: Sequence[object]) -> Rows:
        if values or (text.startswith(("select", "delete", "/*")) and _SEPARATOR not in text):
            return [tuple(row) for row in await self.given.fetch(text, *values)]
        await self.given.execute(text)  # needs no preparation, and accepts joined statements
        return []

    async def run_all(self, statements: Sequence[Statement]) -> None:
        await _run_joined(self, statements)


async def _run_joined(db: Database, statements: Sequence[Statement]) -> None:
    """Joins the statements that have no values, because PostgreSQL binds values only to a single one."""
    for has_values, group in groupby(statements, lambda statement: bool(statement.values)):
        if has_values:
            await Database.run_all(db, list(group))
        else:
            await db.run(_SEPARATOR.join(text for text, _ in group))


@lru_cache(100)
def _traits_of(kind: Any) -> tuple[bool, bool]:
    """Returns whether a class of connections belongs to psycopg2, and whether it is asynchronous."""
    is_psycopg2 = "psycopg2" in packages_of(kind)
    return is_psycopg2, inspect.iscoroutinefunction(kind.commit)


@cache
def _has_pipeline() -> bool:
    """Needs psycopg 3.1 and libpq 14."""
    pipeline = getattr(import_module("psycopg"), "Pipeline", None)
    return pipeline is not None and bool(pipeline.is_supported())


def is_idle(connection: Any) -> bool:
    """Returns whether the connection of any driver is outside a transaction."""
    if hasattr(connection, "is_in_transaction"):
        return not connection.is_in_transaction()
    if hasattr(connection, "in_transaction"):
        return not connection.in_transaction
    return (
        connection if hasattr(connection, "transaction_status") else connection.info
    ).transaction_status not in (_IN_TRANSACTION, _IN_ERROR)


def is_sqlite_autocommit(connection: Any) -> bool:
    # aiosqlite's connection has no `autocommit`, and sqlite3's default is LEGACY_TRANSACTION_CONTROL.
    mode = getattr(connection, "autocommit", None)
    return mode if isinstance(mode, bool) else connection.isolation_level is None


async def enter_sqlite(db: Database, connection: Any) -> bool:
    # sqlite3 sends BEGIN only before a write. Without BEGIN, releasing our savepoint would commit.
    if not connection.in_transaction and not is_sqlite_autocommit(connection):
        await db.run("begin immediate")
    return bool(connection.in_transaction)

"""The pool, engine or connection that the application passes as `fence`."""

from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AsyncExitStack, asynccontextmanager
from importlib import import_module
from typing import Any

from ._checks import invalid
from ._connect import database_of
from ._coroutines import enter, run_blocking
from ._database import Database, translated
from ._driver_errors import is_from, packages_of
from ._drivers import Asyncpg, Psycopg, is_idle
from ._hooks import install_hooks, install_once
from ._open_transactions import WATCHERS, open_transactions
from ._orms import Django, SqlAlchemy

_POOL_WAIT_SECONDS = 0.1


class FencedDatabase:
    def __init__(self, given: Any, is_async: bool) -> None:
        self._given = given
        self._is_async = is_async
        self._is_pool = True
        kind: type[Database]
        if is_from(given, "psycopg_pool"):
            kind, fits = Psycopg, hasattr(given, "__aenter__") == is_async
        elif is_from(given, "asyncpg") and hasattr(given, "acquire"):
            kind, fits = Asyncpg, is_async
        elif is_from(given, "sqlalchemy") and hasattr(given, "dispose"):
            kind, fits = SqlAlchemy, hasattr(given, "sync_engine") == is_async
        elif is_from(given, "django") and hasattr(given, "ensure_connection"):
            kind, fits, self._is_pool = Django, not is_async, False
        elif hasattr(given, "cursor") and packages_of(given.__class__) & {"psycopg", "asyncpg"}:
            kind, fits, self._is_pool = type(database_of(given, is_async)), True, False
        else:
            raise invalid(
                "fence",
                f"cannot watch a {type(given).__name__}; pass a pool or a connection of psycopg or asyncpg,"
                " an engine of SQLAlchemy or Django's connection, or pass False and call check_fence",
            )
        if not fits:
            raise invalid(
                "fence", f"this {type(given).__name__} needs {'Client' if is_async else 'AsyncClient'}"
            )
        self._kind = kind
        install_hooks(kind)
        if self._is_pool:
            install_once(WATCHERS[kind])

    def has(self, db: Database) -> bool:
        if self._is_pool:
            return db.pool is self._pool
        if type(db) is not self._kind:
            return False
        own = self._kind(self._given)
        return db.pool == own.pool if own.pool is not None else db.driver_connection is own.driver_connection

    @property
    def _pool(self) -> object:
        """An engine gets a new pool when it is disposed."""
        return self._given.pool if self._kind is SqlAlchemy else self._given

    async def with_open_transactions(
        self, use: Callable[[list[Database]], Coroutine[Any, Any, None]]
    ) -> None:
        """Calls `use` with the transactions that the caller has open on this database."""
        if self._kind is SqlAlchemy and self._is_async:  # its hooks know only the synchronous objects
            in_greenlet = import_module("sqlalchemy.util").greenlet_spawn
            await in_greenlet(lambda: run_blocking(use(self._open_transactions())))
        else:
            await use(self._open_transactions())

    def _open_transactions(self) -> list[Database]:
        if self._is_pool:
            return open_transactions(self.has, self._pool)
        if self._kind is not Django:
            return [] if is_idle((db := self._kind(self._given)).driver_connection) else [db]
        own = import_module("django.db").connections[self._given.alias]
        is_usable = own.connection is not None and not own.needs_rollback and not own.closed_in_transaction
        return [Django(own)] if is_usable and (own.in_atomic_block or not is_idle(own.connection)) else []

    async def own_connection(self) -> Database | None:
        """Returns the caller's connection, unless a pool hides which one that is."""
        if self._is_pool:
            return None
        given = self._given
        if self._kind is Django:  # each thread has its own
            given = import_module("django.db").connections[given.alias]
        with translated():
            await (db := database_of(given, self._is_async)).open()
        return db

    @asynccontextmanager
    async def free_connection(self) -> AsyncIterator[Database | None]:
        """Yields None if the pool is full. Its connections may all be waiting for this very lock."""
        async with AsyncExitStack() as stack:
            with translated():
                db = await self.own_connection() or await self._borrow(stack)
            yield db

    async def _borrow(self, stack: AsyncExitStack) -> Database | None:
        if self._kind is SqlAlchemy:  # it has no timeout for a single call
            pool = self._given.pool
            if (
                getattr(pool, "_max_overflow", -1) >= 0
                and pool.checkedout() >= pool.size() + pool._max_overflow
            ):
                return None
            manager = self._given.connect()
        else:
            take = self._given.connection if self._kind is Psycopg else self._given.acquire
            manager = take(timeout=_POOL_WAIT_SECONDS)
        try:
            db = database_of(await enter(stack, manager, self._is_async), self._is_async)
        except Exception as error:
            if "Timeout" in type(error).__name__ or type(error).__name__ == "TooManyRequests":
                return None
            raise
        await db.open()
        return db

"""Recognizes the application's connection, and derives the sync and async versions of a function from one
coroutine.
"""

from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import wraps
from typing import Any, Concatenate

from ._coroutines import run_blocking
from ._database import Database, translated
from ._driver_errors import is_from
from ._drivers import Asyncpg, Psycopg, Sqlite
from ._loan import in_use, target_of
from ._orms import Django, SqlAlchemy
from ._turns import take_turn
from ._types import AsyncConnection, Connection
from .errors import UnsupportedError


def blocking[**P, T](
    logic: Callable[Concatenate[Database, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Connection, P], T]:
    @wraps(logic)
    def call(db: Connection, /, *args: P.args, **kwargs: P.kwargs) -> T:
        async def run() -> T:
            async with _joined(db, is_async=False) as joined:
                return await logic(joined, *args, **kwargs)

        return run_blocking(run())

    return call


def awaitable[**P, T](
    logic: Callable[Concatenate[Database, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncConnection, P], Coroutine[Any, Any, T]]:
    @wraps(logic)
    async def call(db: AsyncConnection, /, *args: P.args, **kwargs: P.kwargs) -> T:
        async with _joined(db, is_async=True) as joined:
            return await logic(joined, *args, **kwargs)

    return call


@asynccontextmanager
async def _joined(given: object, *, is_async: bool) -> AsyncIterator[Database]:
    with in_use(given):
        db = database_of(target_of(given), is_async)
        async with take_turn(db.identity, is_async, db.has_begun) as db.guard:
            with translated():
                await db.open()
            yield db


def database_of(given: Any, is_async: bool) -> Database:
    db = _recognize(given)
    if db is None:
        raise UnsupportedError(
            f"cannot use {type(given).__name__}; pass Django's connection, a session or connection of"
            " SQLAlchemy, or a connection of psycopg, psycopg2, asyncpg or sqlite3"
        )
    if db.is_async != is_async:
        kind, module = (
            ("asynchronous", "holdfast_client.aio") if db.is_async else ("synchronous", __package__)
        )
        raise UnsupportedError(f"this {type(given).__name__} is {kind}; import the function from {module}")
    return db


def _recognize(given: Any) -> Database | None:
    if is_from(given, "django"):
        connection = getattr(given, "db", given)
        return Django(connection) if hasattr(connection, "ensure_connection") else None
    if is_from(given, "sqlalchemy") and hasattr(given, "begin_nested"):
        # A scoped session is callable and returns the current session.
        return SqlAlchemy(given() if callable(given) else given)
    if hasattr(given, "fetchone") and hasattr(given, "connection"):
        given = given.connection
    if is_from(given, "asyncpg"):
        return Asyncpg(given) if hasattr(given, "is_in_transaction") else None
    if not hasattr(given, "commit"):
        return None
    if is_from(given, "psycopg", "psycopg2"):
        return Psycopg(given)
    return Sqlite(given) if is_from(given, "sqlite3") else None

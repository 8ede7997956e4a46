"""Recognizes the application's connection, and derives the sync and async versions of a function from one
coroutine.
"""

from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from functools import wraps
from typing import Any, Concatenate

from ._checks import check
from ._coroutines import enter, run_blocking, settle
from ._database import Database, translated
from ._driver_errors import is_from
from ._drivers import Asyncpg, Psycopg, Sqlite
from ._loan import in_use, target_of
from ._orms import Django, SqlAlchemy
from ._turns import Turn, waiting_in_line
from ._types import AsyncConnection, Connection
from .errors import UnsupportedError


def blocking[**P, T](
    logic: Callable[Concatenate[Database, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Connection, P], T]:
    """Does what `joined` does, because a generator for each call would add to its CPU time."""

    @wraps(logic)
    def call(db: Connection, /, *args: P.args, **kwargs: P.kwargs) -> T:
        with in_use(db):
            opened = database_of(target_of(db), False)
            with Turn(opened.identity, False, opened.has_begun) as opened.guard:
                with translated():
                    run_blocking(opened.open())
                return run_blocking(logic(opened, *args, **kwargs))

    return call


def awaitable[**P, T](
    logic: Callable[Concatenate[Database, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncConnection, P], Coroutine[Any, Any, T]]:
    @wraps(logic)
    async def call(db: AsyncConnection, /, *args: P.args, **kwargs: P.kwargs) -> T:
        async with joined(db, is_async=True) as opened:
            return await logic(opened, *args, **kwargs)

    return call


@asynccontextmanager
async def joined(given: object, *, is_async: bool) -> AsyncIterator[Database]:
    with in_use(given):
        db = database_of(target_of(given), is_async)
        async with waiting_in_line(db.identity) if is_async else nullcontext():
            with Turn(db.identity, is_async, db.has_begun) as db.guard:
                with translated():
                    await db.open()
                yield db


async def take_connection(stack: AsyncExitStack, connect: Callable[[], Any], is_async: bool) -> Any:
    """Enters the context manager that the application's `connect` returns."""
    manager = connect()
    if is_async and not hasattr(manager, "__aenter__"):
        manager = await settle(manager)
    is_manager = hasattr(manager, "__aenter__" if is_async else "__enter__")
    check("connect", is_manager or f"must return {'an async' if is_async else 'a'} context manager")
    return await enter(stack, manager, is_async)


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

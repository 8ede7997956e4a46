"""Makes psycopg, asyncpg, SQLAlchemy and Django run each statement inside `_guards.guarding`.

Only SQLAlchemy has a hook that covers all of its connections, so the methods of the others are wrapped in
their classes, as tracing libraries do. That happens when a guard first needs it. Without a guard in the
caller's context, a wrapper only reads one context variable. The classes of psycopg2 and sqlite3 are written
in C and cannot be wrapped, so they are guarded only behind an ORM.
"""

import re
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    aclosing,
    asynccontextmanager,
    contextmanager,
    nullcontext,
    suppress,
)
from functools import wraps
from importlib import import_module
from itertools import islice
from string.templatelib import Template
from typing import Any

from ._coroutines import blocking_block
from ._database import Database
from ._driver_errors import is_from
from ._drivers import Asyncpg, Psycopg
from ._guards import guarding, guards, without_guards_of
from ._orms import Django, SqlAlchemy

type _Guarding = Callable[..., AbstractAsyncContextManager[None] | None]
"""Gets the arguments of a library's method."""

_DECLARE = re.compile(r'DECLARE "(?:[^"]|"")*".*? FOR ')
_installed: set[Callable[[], None]] = set()
_mutex = threading.Lock()


def install_hooks(kind: type[Database]) -> None:
    install_once(_INSTALLERS[kind])


def install_once(install: Callable[[], None]) -> None:
    if install not in _installed:
        with _mutex:
            if install not in _installed:
                install()
                _installed.add(install)


def _install_psycopg() -> None:
    def of_cursor(cursor: Any, query: Any = None, *_: object, **named: Any) -> Any:
        query = named.get("statement", query)
        return guarding(Psycopg(cursor.connection), _text_of(query, cursor))

    def of_fetch(cursor: Any, *_: object, **__: object) -> Any:
        text = _text_of(getattr(cursor._query, "query", None), cursor)
        return guarding(Psycopg(cursor.connection), _DECLARE.sub("", text, 1), is_fetch=True)

    def of_next(cursor: Any) -> Any:
        return None if cursor._page_pos < len(cursor._iter_rows or ()) else of_fetch(cursor)

    psycopg = import_module("psycopg")
    for name in ("execute", "executemany"):
        _wrap(psycopg.Cursor, name, _function, of_cursor)
        _wrap(psycopg.AsyncCursor, name, _coroutine, of_cursor)
    _wrap(psycopg.ServerCursor, "execute", _function, of_cursor)
    _wrap(psycopg.AsyncServerCursor, "execute", _coroutine, of_cursor)
    for name in ("fetchone", "fetchmany", "fetchall", "scroll"):
        _wrap(psycopg.ServerCursor, name, _function, of_fetch)
        _wrap(psycopg.AsyncServerCursor, name, _coroutine, of_fetch)
    _wrap(psycopg.ServerCursor, "__next__", _next, of_next)
    _wrap(psycopg.AsyncServerCursor, "__anext__", _async_next, of_next)
    _wrap(psycopg.Cursor, "copy", _block, of_cursor)
    _wrap(psycopg.AsyncCursor, "copy", _async_block, of_cursor)
    _wrap(psycopg.Cursor, "stream", _generator, of_cursor)
    _wrap(psycopg.AsyncCursor, "stream", _async_generator, of_cursor)


def _text_of(query: Any, cursor: Any) -> str:
    if isinstance(query, str):
        return query
    if isinstance(query, Template):
        return "".join(
            part
            if isinstance(part, str)
            else _text_of(part.value, cursor)
            if part.format_spec == "q"
            else "?"
            for part in query
        )
    if hasattr(query, "as_string"):
        return str(query.as_string(cursor))
    return query.decode(errors="replace") if isinstance(query, bytes) else ""


def _install_asyncpg() -> None:
    def of_connection(connection: Any, query: str = "", *_: object, **named: Any) -> Any:
        return guarding(Asyncpg(connection), named.get("command", query))

    def of_copy(connection: Any, *_: object, **__: object) -> Any:
        return guarding(Asyncpg(connection), "copy")

    def of_statement(statement: Any, *_: object, **__: object) -> Any:
        return guarding(Asyncpg(statement._connection), statement._query)

    def of_fetch(cursor: Any, *_: object, **__: object) -> Any:
        return guarding(Asyncpg(cursor._connection), cursor._query, is_fetch=True)

    connection, cursors = import_module("asyncpg").Connection, import_module("asyncpg.cursor")
    for name in ("executemany", "fetch", "fetchval", "fetchrow", "fetchmany"):
        _wrap(connection, name, _coroutine, of_connection)
        _wrap(import_module("asyncpg.prepared_stmt").PreparedStatement, name, _coroutine, of_statement)
    _wrap(connection, "execute", _coroutine, of_connection)
    for name in ("copy_to_table", "copy_records_to_table"):
        _wrap(connection, name, _coroutine, of_copy)
    for name in ("_bind", "_bind_exec"):
        _wrap(cursors.BaseCursor, name, _coroutine, of_statement)
    _wrap(cursors.BaseCursor, "_exec", _coroutine, of_fetch)
    _wrap(cursors.Cursor, "forward", _coroutine, of_fetch)


def _install_django() -> None:
    def of_cursor(cursor: Any, sql: Any, *_: object, **__: object) -> Any:
        return guarding(Django(cursor.db), _text_of(sql, cursor.cursor))

    def of_procedure(cursor: Any, *_: object, **__: object) -> Any:
        return guarding(Django(cursor.db), "select a_function()")

    wrapper = import_module("django.db.backends.utils").CursorWrapper
    _wrap(wrapper, "_execute", _django_execute, of_cursor)
    _wrap(wrapper, "_executemany", _function, of_cursor)
    _wrap(wrapper, "callproc", _function, of_procedure)


def _django_execute(method: Any, guarding: _Guarding) -> Any:
    def call(cursor: Any, *args: Any, **kwargs: Any) -> Any:
        if not guards.get() or (guard := guarding(cursor, *args, **kwargs)) is None:
            return method(cursor, *args, **kwargs)
        with blocking_block(guard):
            result = method(cursor, *args, **kwargs)
            if cursor.db.vendor == "sqlite" and cursor.description:
                cursor.cursor = result = _Fetched(cursor)
            return result

    return call


class _Fetched:
    """Holds the rows of a cursor, because SQLite cannot commit a write before its RETURNING has been read."""

    def __init__(self, wrapper: Any) -> None:
        self._wrapper, self._cursor = wrapper, wrapper.cursor
        self._rows: Iterator[Any] = iter(self._cursor.fetchall())

    def __iter__(self) -> Iterator[Any]:
        return self._rows

    def fetchone(self) -> Any:
        return next(self._rows, None)

    def fetchmany(self, size: int = 1) -> list[Any]:
        return list(islice(self._rows, size))

    def fetchall(self) -> list[Any]:
        return list(self._rows)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("execute"):
            self._wrapper.cursor = self._cursor
        return getattr(self._cursor, name)


def _install_sqlalchemy() -> None:
    def listener(name: str) -> Callable[..., bool]:
        def execute(cursor: object, statement: str, *rest: Any) -> bool:
            """Returns True if it has run the statement. The last argument is the execution context."""
            connection = guards.get() and getattr(rest[-1], "root_connection", None)
            if not connection or (guard := guarding(db := SqlAlchemy(connection), statement)) is None:
                return False
            with blocking_block(guard), without_guards_of(db):
                getattr(connection.dialect, name)(cursor, statement, *rest)
            return True

        return execute

    def checked_out(_: object, record: Any, proxy: Any) -> None:
        """The application can reach the driver's connection, as with `engine.raw_connection()`."""
        if is_from(record.driver_connection, "psycopg"):
            install_hooks(Psycopg)
            record.driver_connection._holdfast_pool = proxy._pool

    def checked_in(connection: object, record: Any) -> None:
        if connection is not None and is_from(record.driver_connection, "psycopg"):
            record.driver_connection._holdfast_pool = None

    listen, engines = import_module("sqlalchemy.event").listen, import_module("sqlalchemy.engine").Engine
    for name in ("do_execute", "do_executemany", "do_execute_no_params"):
        listen(engines, name, listener(name))
    listen(import_module("sqlalchemy.pool").Pool, "checkout", checked_out)
    listen(import_module("sqlalchemy.pool").Pool, "checkin", checked_in)


_INSTALLERS: dict[type, Callable[[], None]] = {
    Psycopg: _install_psycopg,
    Asyncpg: _install_asyncpg,
    Django: _install_django,
    SqlAlchemy: _install_sqlalchemy,
}


def _wrap(owner: type, name: str, kind: Callable[[Any, _Guarding], Any], guarding: _Guarding) -> None:
    if (method := getattr(owner, name, None)) is not None:  # an older release may lack it
        setattr(owner, name, wraps(method)(kind(method, guarding)))


def _function(method: Any, guarding: _Guarding) -> Any:
    def call(*args: Any, **kwargs: Any) -> Any:
        if not guards.get() or (guard := guarding(*args, **kwargs)) is None:
            return method(*args, **kwargs)
        with blocking_block(guard):
            return method(*args, **kwargs)

    return call


def _coroutine(method: Any, guarding: _Guarding) -> Any:
    async def call(*args: Any, **kwargs: Any) -> Any:
        if not guards.get() or (guard := guarding(*args, **kwargs)) is None:
            return await method(*args, **kwargs)
        async with guard:
            return await method(*args, **kwargs)

    return call


def _next(method: Any, guarding: _Guarding) -> Any:
    """The end of the rows is no failure, so the guard must not see its exception."""

    def call(cursor: Any) -> Any:
        if not guards.get() or (guard := guarding(cursor)) is None:
            return method(cursor)
        with blocking_block(guard), suppress(StopIteration):
            return method(cursor)
        raise StopIteration

    return call


def _async_next(method: Any, guarding: _Guarding) -> Any:
    async def call(cursor: Any) -> Any:
        async with _guard_of(guarding, [cursor], {}):
            with suppress(StopAsyncIteration):
                return await method(cursor)
        raise StopAsyncIteration

    return call


def _block(method: Any, guarding: _Guarding) -> Any:
    @contextmanager
    def call(*args: Any, **kwargs: Any) -> Iterator[Any]:
        with blocking_block(_guard_of(guarding, args, kwargs)), method(*args, **kwargs) as entered:
            yield entered

    return call


def _async_block(method: Any, guarding: _Guarding) -> Any:
    @asynccontextmanager
    async def call(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        async with _guard_of(guarding, args, kwargs), method(*args, **kwargs) as entered:
            yield entered

    return call


def _generator(method: Any, guarding: _Guarding) -> Any:
    def guarded(guard: Any, rows: Iterator[Any]) -> Iterator[Any]:
        with blocking_block(guard), suppress(GeneratorExit):
            yield from rows

    return _lazy(method, guarding, guarded)


def _async_generator(method: Any, guarding: _Guarding) -> Any:
    async def guarded(guard: Any, rows: Any) -> AsyncIterator[Any]:
        async with guard, aclosing(rows):
            with suppress(GeneratorExit):
                async for row in rows:
                    yield row

    return _lazy(method, guarding, guarded)


def _lazy(method: Any, guarding: _Guarding, guarded: Callable[[Any, Any], Any]) -> Any:
    """A reader that stops early has not failed, so `guarded` must not let the guard roll its write back."""

    def call(*args: Any, **kwargs: Any) -> Any:
        guard = guarding(*args, **kwargs) if guards.get() else None
        return method(*args, **kwargs) if guard is None else guarded(guard, method(*args, **kwargs))

    return call


def _guard_of(guarding: _Guarding, args: Any, kwargs: Any) -> AbstractAsyncContextManager[None]:
    return (guarding(*args, **kwargs) if guards.get() else None) or nullcontext()

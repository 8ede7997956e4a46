"""Finds the transactions that the caller has open on a pool, which a lock must protect until they end.

A pool does not know who has its connections, so hooks note each one in the context of the task or thread that
takes it. A note counts only for that task or thread, because others inherit the context, and only until
somebody else takes the connection.
"""

from collections.abc import Callable
from functools import wraps
from importlib import import_module
from itertools import chain
from typing import Any
from weakref import WeakKeyDictionary, ref

from ._coroutines import current_runner
from ._database import Database
from ._drivers import Asyncpg, Psycopg, is_idle
from ._guards import taken
from ._orms import SqlAlchemy

_NOTES_MAX = 100

_latest: WeakKeyDictionary[Any, _Note] = WeakKeyDictionary()


def open_transactions(is_fenced: Callable[[Database], bool], pool: object) -> list[Database]:
    """With an asynchronous engine of SQLAlchemy, it must run in a greenlet."""
    runner = current_runner()
    found: dict[int, Database] = {}
    for note in taken.get():
        if note.runner == runner and (given := note.current()) is not None:
            for db in _of_session(given, pool) if hasattr(given, "flush") else _of_connection(note, given):
                if is_fenced(db):
                    found[id(db.driver_connection)] = db
    return [*found.values()]


def _of_connection(note: _Note, given: Any) -> list[Database]:
    if note.kind is not SqlAlchemy:
        return [] if _is_gone(given) or is_idle((db := note.kind(given)).driver_connection) else [db]
    transaction = given.get_transaction()
    return [SqlAlchemy(given)] if transaction and transaction.is_active and not given.invalidated else []


def _is_gone(connection: Any) -> bool:
    return bool(connection.is_closed() if hasattr(connection, "is_closed") else connection.closed)


def _of_session(session: Any, pool: object) -> list[Database]:
    """A session with changes that it has not flushed may have no connection yet."""
    if not (session.in_transaction() and session.is_active):
        return []
    inspect = import_module("sqlalchemy").inspect
    mappers = {inspect(one).mapper for one in chain(session.new, session.dirty, session.deleted)}
    return [
        SqlAlchemy(session.connection(bind_arguments={"mapper": mapper}))
        for mapper in mappers
        if session.get_bind(mapper).engine.pool is pool
    ]


class _Note:
    def __init__(self, kind: type[Database], given: object) -> None:
        self.kind, self.runner, self._given = kind, current_runner(), ref(given)

    def current(self) -> Any:
        given = self._given()
        return given if given is not None and _latest.get(given) is self else None


def _note(kind: type[Database], given: object) -> None:
    _latest[given] = note = _Note(kind, given)
    taken.set((*(one for one in taken.get()[-_NOTES_MAX:] if one.current() is not None), note))


def _watch_psycopg() -> None:
    pools = import_module("psycopg_pool")
    take, take_async = pools.ConnectionPool.getconn, pools.AsyncConnectionPool.getconn

    @wraps(take)
    def getconn(*args: Any, **kwargs: Any) -> Any:
        _note(Psycopg, connection := take(*args, **kwargs))
        return connection

    @wraps(take_async)
    async def getconn_async(*args: Any, **kwargs: Any) -> Any:
        _note(Psycopg, connection := await take_async(*args, **kwargs))
        return connection

    pools.ConnectionPool.getconn, pools.AsyncConnectionPool.getconn = getconn, getconn_async


def _watch_asyncpg() -> None:
    pool = import_module("asyncpg").Pool
    take = pool._acquire

    @wraps(take)
    async def acquire(*args: Any, **kwargs: Any) -> Any:
        _note(Asyncpg, (proxy := await take(*args, **kwargs))._con)
        return proxy

    pool._acquire = acquire


def _watch_sqlalchemy() -> None:
    def began(session: object, transaction: Any) -> None:
        if transaction.parent is None:
            _note(SqlAlchemy, session)

    listen = import_module("sqlalchemy.event").listen
    listen(import_module("sqlalchemy.engine").Engine, "begin", lambda given: _note(SqlAlchemy, given))
    listen(import_module("sqlalchemy.orm").Session, "after_transaction_create", began)


WATCHERS: dict[type, Callable[[], None]] = {
    Psycopg: _watch_psycopg,
    Asyncpg: _watch_asyncpg,
    SqlAlchemy: _watch_sqlalchemy,
}
"""Each installs the hooks for the pools of one library."""

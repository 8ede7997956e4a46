"""Makes the asynchronous libraries report each use of a connection to `_turns.statement`.

None of these libraries has a public hook around its statements, so each function replaces one member of
the given object, once. Outside `once` and `handle`, the replacement changes nothing.
"""

from collections.abc import Callable
from contextlib import AsyncExitStack
from contextvars import ContextVar
from functools import wraps
from typing import Any

from ._turns import statement, take_from_pool
from .errors import UnsupportedError

_ASYNCPG_SENDS = frozenset(
    "query prepare bind bind_execute bind_execute_many execute copy_in copy_out close_portal".split()
)
_SQLALCHEMY_SENDS = (
    "execute exec_driver_sql scalar scalars get refresh flush add add_all delete merge connection"
    " begin_nested commit rollback close"
).split()
_is_in_sqlalchemy = ContextVar("holdfast_is_in_sqlalchemy", default=False)


def watch_psycopg(connection: Any) -> None:
    if not isinstance(_member(connection, "lock", "psycopg"), _Lock):
        connection.lock = _Lock(connection)
    # psycopg's pool reuses the connection object, so only `getconn` reveals that a new use has begun.
    pool = getattr(connection, "_pool", None)
    if pool is not None and "getconn" not in vars(pool):
        kind = type(pool)  # a lock may wrap its method later
        pool.getconn = lambda *args, **kwargs: take_from_pool(lambda: kind.getconn(pool, *args, **kwargs))


def watch_asyncpg(connection: Any) -> None:
    if not isinstance(_member(connection, "_protocol", "asyncpg"), _Protocol):
        connection._protocol = _Protocol(connection)


def watch_sqlalchemy(target: Any) -> None:
    """`target` is the synchronous `Session` or `Connection` behind an asynchronous one."""
    if "_holdfast_is_watched" not in vars(target):
        target._holdfast_is_watched = True
        for name in _SQLALCHEMY_SENDS:
            if callable(getattr(type(target), name, None)):
                setattr(target, name, _reporting(target, getattr(target, name)))


class _Lock:
    """Wraps the lock of a psycopg connection to report statements. psycopg holds it during each of them."""

    def __init__(self, connection: Any) -> None:
        self._connection, self._lock = connection, connection.lock

    async def __aenter__(self) -> None:
        async with AsyncExitStack() as stack:
            stack.enter_context(statement(self._connection))
            await stack.enter_async_context(self._lock)
            self._held = stack.pop_all()

    async def __aexit__(self, *_: object) -> None:
        await self._held.aclose()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._lock, name)


class _Protocol:
    """Wraps asyncpg's protocol object, through which all statements are sent, to report them."""

    def __init__(self, connection: Any) -> None:
        self._connection, self._protocol = connection, connection._protocol

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._protocol, name)

        async def send(*args: Any, **kwargs: Any) -> Any:
            with statement(self._connection):
                return await member(*args, **kwargs)

        return send if name in _ASYNCPG_SENDS else member


def _reporting(target: object, method: Callable[..., Any]) -> Callable[..., Any]:
    """Wraps a SQLAlchemy method to report each call to `statement`.

    Nested calls are not reported, because rejecting one halfway through a flush would break the session.
    """

    @wraps(method)
    def call(*args: Any, **kwargs: Any) -> Any:
        if _is_in_sqlalchemy.get():
            return method(*args, **kwargs)
        with statement(target):
            token = _is_in_sqlalchemy.set(True)
            try:
                return method(*args, **kwargs)
            finally:
                _is_in_sqlalchemy.reset(token)

    return call


def _member(connection: object, name: str, library: str) -> object:
    if not hasattr(connection, name):
        raise UnsupportedError(f"cannot guard this version of {library}: its connection has no `{name}`")
    return getattr(connection, name)

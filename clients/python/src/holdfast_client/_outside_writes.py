"""Refuses a write that the application's function makes on another connection of its SQLAlchemy engine.

Such a write, usually through a global session, is not rolled back if the function fails, so a retry repeats
it. Reads and other engines are not affected, and neither are tasks that write after the function has ended.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from typing import Any

from .errors import UnsupportedError

_QUOTED = re.compile(r"""'[^']*'|"[^"]*"|--[^\n]*|/\*.*?\*/|(\$\w*\$).*?\1""", re.DOTALL)
_WRITE = re.compile(
    r"\s*(?:(?:insert|update|delete|merge|replace|truncate)\b"
    r"|with\b.*[()]\s*(?:(?:insert|merge|replace)\s+(?:or|into)\b|delete\s+from\b|update\b[^()]*\bset\b))",
    re.DOTALL | re.IGNORECASE,
)


@dataclass
class _Work:
    connection: Any
    driver_connection: object
    is_running: bool = True


_enclosing: ContextVar[tuple[_Work, ...]] = ContextVar("holdfast_enclosing_work", default=())


@contextmanager
def refusing_outside_writes(connection: Any) -> Iterator[None]:
    """Guards the block, whose transaction is on the synchronous `Connection`."""
    _listen()
    work = _Work(connection, connection.connection.dbapi_connection)
    token = _enclosing.set((*_enclosing.get(), work))
    try:
        yield
    finally:
        work.is_running = False
        _enclosing.reset(token)


@cache
def _listen() -> None:
    """Listens on the class, because `execution_options` makes further engines that share a pool."""
    engines = import_module("sqlalchemy.engine").Engine
    import_module("sqlalchemy.event").listen(engines, "before_cursor_execute", _check)


def _check(connection: Any, _cursor: object, statement: str, *_: object) -> None:
    if any(_bypasses(connection, work) for work in _enclosing.get()) and _is_write(statement):
        raise UnsupportedError(
            "this write is outside the transaction of its function, so a retry would repeat it; use the"
            " function's own session, pass a global scoped_session to Service as connect, or use a second"
            " engine for a write that must survive a rollback"
        )


def _bypasses(connection: Any, work: _Work) -> bool:
    return (
        work.is_running
        and connection is not work.connection
        and connection.engine.pool is work.connection.engine.pool
        and connection.connection.dbapi_connection is not work.driver_connection
    )


def _is_write(statement: str) -> bool:
    return any(_WRITE.match(one) for one in _QUOTED.sub(" ", statement).split(";"))

"""Structural types, so that type checkers know the connections although no driver is a dependency."""

from collections.abc import Awaitable, Mapping, Sequence
from datetime import date, time
from decimal import Decimal
from typing import Any, ClassVar, Protocol
from uuid import UUID


class _TypedDict(Protocol):
    """Type checkers see a TypedDict only as a mapping of `object`, so its values are checked at run time."""

    __required_keys__: ClassVar[frozenset[str]]


type Json = bool | int | float | str | Sequence[Json] | Mapping[str, Json] | _TypedDict | None


class Struct(Protocol):
    """A struct, a union or an exception that thriftpy2 has loaded from an IDL."""

    thrift_spec: ClassVar[dict[int, Any]]


type Value = Json | Struct | Sequence[Value] | Mapping[str, Value]

type Payload = Value | UUID | Decimal | date | time | Sequence[Payload] | Mapping[str, Payload]
"""A value for another service, which receives a UUID, a Decimal, a date or a time as a string."""


class _Commits(Protocol):
    def commit(self) -> None: ...


class _Cursor(Protocol):
    @property
    def connection(self) -> _Commits: ...


class _Proxy(Protocol):
    """Django and the pool of asyncpg hand out proxies of their connections."""

    def __getattr__(self, item: str, /) -> Any: ...


class _CommitsAsync(Protocol):
    def commit(self) -> Awaitable[None]: ...


class _Asyncpg(Protocol):
    def is_in_transaction(self) -> Any: ...


type Connection = _Commits | _Cursor | _Proxy
"""Django's `connection`, SQLAlchemy's `Session` or `Connection`, or one of psycopg, psycopg2 or sqlite3."""

type AsyncConnection = _CommitsAsync | _Asyncpg | _Proxy
"""SQLAlchemy's `AsyncSession` or `AsyncConnection`, or an asynchronous connection of psycopg or asyncpg."""

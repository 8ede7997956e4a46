"""Statements on a connection of sqlite3, psycopg or psycopg2.

Each statement has a cursor of its own, so the caller's row factory and unread rows do not matter.
Connections are `Any`, because the package depends on no driver.
"""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from importlib import import_module
from typing import Any, NamedTuple

from ._checks import check, is_name, plain
from ._driver_errors import code_of, is_from, store_error
from .errors import HoldfastError
from .tables import Tables


class Result(NamedTuple):
    rows: list[tuple[Any, ...]]
    columns: list[str]
    changed: int


class Driver(ABC):
    now_ms: str
    _quote: str

    def __init__(self, connection: Any, tables: Tables | None) -> None:
        """`tables` is None for statements on the application's tables."""
        self.connection = connection
        self._tables = tables

    def run(self, text: str, *values: object) -> Result:
        """Runs a statement that has one `?` placeholder for each value."""
        with self._translated(), closing(self._cursor()) as cursor:
            cursor.execute(self._native(text), [plain(v) if isinstance(v, str) else v for v in values])
            columns = [column[0] for column in cursor.description or ()]
            return Result(cursor.fetchall() if columns else [], columns, cursor.rowcount)

    def name(self, *parts: str) -> str:
        check("identifier", *(is_name("the name of a table or column", part) for part in parts))
        quote = self._quote
        return ".".join(quote + part.replace(quote, quote * 2) + quote for part in parts)

    def table(self, name: str) -> str:
        assert self._tables is not None
        table = "holdfast_" + name
        return self.name(self._tables.schema, table) if isinstance(self, Postgres) else self.name(table)

    def equal_to(self, columns: Mapping[str, object]) -> tuple[str, list[object]]:
        terms = [self.name(name) + (" is null" if v is None else " = ?") for name, v in columns.items()]
        return " and ".join(terms), [v for v in columns.values() if v is not None]

    def require_transaction(self, subject: str) -> None:
        with self._translated():
            is_in_transaction = self._enter()
        if not is_in_transaction:
            raise HoldfastError(
                "UNSUPPORTED",
                f"{subject} needs a transaction, but the connection is in autocommit mode;"
                " open a transaction first (Django: transaction.atomic())",
            )

    def is_aborted(self) -> bool:
        return False

    @abstractmethod
    def is_autocommit(self) -> bool: ...

    @abstractmethod
    def has_begun(self) -> bool:
        """Returns whether the caller has opened a transaction."""

    @abstractmethod
    def _enter(self) -> bool:
        """Returns whether the next statement runs in a transaction."""

    @abstractmethod
    def _cursor(self) -> Any: ...

    def _native(self, text: str) -> str:
        return text

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            code = code_of(error)
            if code is None or isinstance(error, HoldfastError):
                raise
            is_users_table = code == "SCHEMA_REVISION" and self._tables is None
            raise store_error("STATEMENT_FAILED" if is_users_table else code) from error


class Sqlite(Driver):
    now_ms = "cast((julianday('now') - 2440587.5) * 86400000.0 as integer)"
    # Quote names with backticks. In double quotes, SQLite would treat a misspelled column name as a string.
    _quote = "`"

    def is_autocommit(self) -> bool:
        # The attribute `autocommit` exists only in Python 3.12 and later.
        mode = getattr(self.connection, "autocommit", None)
        return mode if isinstance(mode, bool) else self.connection.isolation_level is None

    def has_begun(self) -> bool:
        # With autocommit=False, the driver itself keeps a transaction open at all times.
        return self.connection.in_transaction and getattr(self.connection, "autocommit", None) is not False

    def _enter(self) -> bool:
        # sqlite3 sends BEGIN only before a write. Without BEGIN, releasing our savepoint would commit.
        if not self.connection.in_transaction and not self.is_autocommit():
            self.run("begin immediate")
        return bool(self.connection.in_transaction)

    def _cursor(self) -> Any:
        cursor = self.connection.cursor()
        cursor.row_factory = None
        return cursor


# PGTransactionStatusType of libpq.
_IN_TRANSACTION, _IN_ERROR = 2, 3
_QUOTED_OR_MARK = re.compile(r""""[^"]*"|'[^']*'|\?""")


class Postgres(Driver):
    now_ms = "(extract(epoch from clock_timestamp()) * 1000)::bigint"
    _quote = '"'

    def is_autocommit(self) -> bool:
        return bool(self.connection.autocommit)

    def has_begun(self) -> bool:
        return self.connection.info.transaction_status in (_IN_TRANSACTION, _IN_ERROR)

    def is_aborted(self) -> bool:
        return bool(self.connection.info.transaction_status == _IN_ERROR)

    def _enter(self) -> bool:
        if not self.is_autocommit() or self.has_begun():
            return True
        self.run("select 1")  # in `with connection:`, psycopg2 sends BEGIN with the first statement
        return self.has_begun()

    def _cursor(self) -> Any:
        if is_from(self.connection, "psycopg2"):
            return self.connection.cursor(cursor_factory=import_module("psycopg2.extensions").cursor)
        if self.connection.pgconn.pipeline_status:
            raise HoldfastError(
                "UNSUPPORTED", "pipeline mode hides the results of statements; leave it first"
            )
        # ClientCursor binds values on the client, as psycopg2 does. It does not use prepared statements, so
        # it also works behind a connection pooler.
        psycopg = import_module("psycopg")
        return psycopg.ClientCursor(self.connection, row_factory=psycopg.rows.tuple_row)

    def _native(self, text: str) -> str:
        return _QUOTED_OR_MARK.sub(lambda m: "%s" if m[0] == "?" else m[0], text.replace("%", "%%"))


def driver_of(given: Any, tables: Tables | None) -> Driver:
    """Returns the `Driver` for a connection or a cursor."""
    connection = given.connection if hasattr(given, "fetchone") and hasattr(given, "connection") else given
    if hasattr(connection, "commit") and not hasattr(connection, "__aenter__"):
        if is_from(connection, "sqlite3"):
            return Sqlite(connection, tables)
        if is_from(connection, "psycopg", "psycopg2"):
            return Postgres(connection, tables)
    raise HoldfastError(
        "UNSUPPORTED",
        f"cannot use {type(given).__name__}; pass a synchronous cursor or connection of sqlite3, psycopg,"
        " psycopg2 or Django, or a Session or Connection of SQLAlchemy on one of these drivers",
    )

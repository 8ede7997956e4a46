"""Sends Holdfast's statements on a synchronous connection of psycopg 3 through its libpq object.

psycopg's cursors and its pipeline cost several times the CPU time of the round trip itself. Holdfast's values
are only strings and integers, so it needs none of their adaptation. Values are still parameters, and psycopg
still decides which statements are prepared, so that `prepare_threshold` works as it does for the application.
"""

from collections.abc import Callable, Generator, Sequence
from functools import lru_cache
from importlib import import_module
from typing import Any, NamedTuple

from ._database import Rows, Statement, with_placeholders

# The values of libpq's enums, and of PostgreSQL's type ids.
_IDLE, _PIPELINE_SYNC, _FATAL_ERROR = 0, 10, 7
_LOADERS: dict[int, Callable[[bytes], object]] = {16: b"t".__eq__, 20: int, 21: int, 23: int}


class _Query(NamedTuple):
    """What psycopg's manager of prepared statements needs to know."""

    query: bytes
    types: tuple[int, ...] = ()


class Libpq:
    def __init__(self) -> None:
        self._psycopg = import_module("psycopg")
        self._generators = import_module("psycopg.generators")
        self._prepare = import_module("psycopg._preparing").Prepare

    def fits(self, connection: Any) -> bool:
        """False if the application or a tracer has its own cursors, which must see the statements."""
        return connection.cursor_factory is self._psycopg.Cursor and not connection.pgconn.pipeline_status

    def run(self, connection: Any, statements: Sequence[Statement]) -> Rows:
        """Takes one round trip, even if it must begin the transaction. Returns the last statement's rows."""
        pgconn = connection.pgconn
        with connection.lock:
            connection._check_connection_ok()
            encoding = pgconn._encoding
            queries = [
                (_query_of(text, encoding), self._encode(values, encoding) if values else [])
                for text, values in statements
            ]
            if not connection.autocommit and pgconn.transaction_status == _IDLE:
                queries.insert(0, (_Query(connection._get_tx_start_command()), []))
            results: list[Any] = []
            try:
                connection.wait(self._exchange(connection, queries, results))
            except BaseException as error:
                pgconn.finish()  # replies may still be on their way
                if isinstance(error, self._psycopg.Error):  # the server may have said why it has gone
                    self._raise_failure(results, encoding)
                raise
        self._raise_failure(results, encoding)
        return _rows_of(results[-1], encoding)

    def _exchange(
        self, connection: Any, queries: list[tuple[_Query, list[bytes | None]]], results: list[Any]
    ) -> Generator[Any, Any]:
        pgconn, manager, prepare = connection.pgconn, connection._prepared, self._prepare
        pgconn.enter_pipeline_mode()
        counted = []
        for query, values in queries:
            # The commands of a savepoint have no plan that preparing could save.
            choice, name = manager.get(query) if values or query.query.startswith(b"select") else (None, b"")
            if choice is prepare.SHOULD:
                pgconn.send_prepare(name, query.query)
            if choice is None or choice is prepare.NO:
                pgconn.send_query_params(query.query, values)
            else:
                pgconn.send_query_prepared(name, values)
            if choice is not None:
                counted.append((query, choice, name))
        pgconn.pipeline_sync()
        yield from self._generators.send(pgconn)
        while True:
            # `fetch` waits for the socket. Most results have arrived together with the first.
            result = (yield from self._generators.fetch(pgconn)) if pgconn.is_busy() else pgconn.get_result()
            if result is not None and result.status == _PIPELINE_SYNC:
                break
            if result is not None:
                results.append(result)
            elif pgconn.status:
                raise self._psycopg.OperationalError("the connection is lost")
        pgconn.exit_pipeline_mode()
        if all(result.status != _FATAL_ERROR for result in results):
            for query, choice, name in counted:
                if key := manager.maybe_add_to_cache(query, choice, name):
                    manager.validate(key, choice, name, results[-1:])

    def _encode(self, values: Sequence[Any], encoding: str) -> list[bytes | None]:
        encoded = [
            value.encode(encoding) if isinstance(value, str) else None if value is None else b"%d" % value
            for value in values
        ]
        if b"\0" in b"".join(filter(None, encoded)):  # libpq would cut the value off
            raise self._psycopg.DataError("PostgreSQL text fields cannot contain NUL bytes")
        return encoded

    def _raise_failure(self, results: list[Any], encoding: str) -> None:
        for result in results:
            if result.status == _FATAL_ERROR:
                raise self._psycopg.errors.error_from_result(result, encoding=encoding)


@lru_cache(100)
def libpq_for(kind: type) -> Libpq | None:
    """Returns None for a proxy, for asyncio, and for a release whose private members may differ."""
    psycopg = import_module("psycopg")
    is_known = psycopg.__version__.startswith("3.3.") and psycopg.Pipeline.is_supported()
    return Libpq() if is_known and issubclass(kind, psycopg.Connection) else None


@lru_cache(500)
def _query_of(text: str, encoding: str) -> _Query:
    return _Query(with_placeholders(text, "$").encode(encoding))


def _rows_of(result: Any, encoding: str) -> Rows:
    if not result.ntuples:
        return []

    def value_at(row: int, column: int) -> object:
        if (value := result.get_value(row, column)) is None:
            return None
        load = _LOADERS.get(result.ftype(column))
        return value.decode(encoding) if load is None else load(value)

    columns = range(result.nfields)
    return [tuple([value_at(row, column) for column in columns]) for row in range(result.ntuples)]

"""Transactions and savepoints of the caller's data layer.

An ORM keeps state outside the database: unsaved objects, and hooks that run after the commit. A savepoint in
plain SQL would keep that state after a rollback, so each layer uses its own savepoints.
"""

from __future__ import annotations

import inspect
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from importlib import import_module
from typing import Any, TypeVar

from ._checks import invalid
from ._driver_errors import is_from, store_error
from ._drivers import Driver, driver_of
from .errors import HoldfastError
from .tables import Tables

T = TypeVar("T")


def layer_of(given: Any, tables: Tables | None = None) -> Layer:
    if is_from(given, "django"):
        connection = getattr(given, "db", given)
        if hasattr(connection, "ensure_connection"):
            return _Django(connection, tables)
    if is_from(given, "sqlalchemy") and hasattr(given, "begin_nested"):
        # A scoped_session is callable and returns the current Session.
        current = given() if callable(given) else given
        if not hasattr(current, "__aenter__"):
            return _SqlAlchemy(current, tables)
    return Layer(given, tables)


def finished(result: T) -> T:
    """Raises an error if the application's callback returned a coroutine or a generator.

    The callback's code has not run yet in that case, so the work must not be recorded as done.
    """
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise invalid("work", "must be a plain function, not an async function or a generator")
    return result


class Layer:
    """The data layer of an application that uses a database driver directly, without an ORM."""

    def __init__(self, given: Any, tables: Tables | None) -> None:
        self._given = given
        self._tables = tables

    def driver(self) -> Driver:
        return driver_of(self._given, self._tables)

    def join(self, subject: str) -> Driver:
        """Returns the driver in the caller's transaction. Raises UNSUPPORTED in autocommit mode."""
        db = self.driver()
        db.require_transaction(subject)
        return db

    def has_begun(self) -> bool:
        return self.driver().has_begun()

    def expire(self) -> None:
        """Makes the ORM read its cached rows again."""

    @contextmanager
    def savepoint(self, db: Driver) -> Iterator[None]:
        """Runs the `with` block in a savepoint, so that all its writes are rolled back if it raises."""
        with self._savepoint(db):
            yield
            if db.is_aborted():
                raise store_error("TRANSACTION_ABORTED")

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        """Yields the object through which the application writes, then commits."""
        db = self.driver()
        # In autocommit mode, send BEGIN and COMMIT as SQL, because the driver's commit() may do nothing.
        is_explicit = db.is_autocommit()
        if is_explicit:
            db.run("begin")
        try:
            with closing(db.connection.cursor()) as cursor:
                yield cursor
            if is_explicit:
                db.run("commit")
            else:
                db.connection.commit()
        except BaseException:
            _roll_back(db)
            raise

    @contextmanager
    def _savepoint(self, db: Driver) -> Iterator[None]:
        name = f"holdfast_{uuid.uuid4().hex}"
        db.run(f"savepoint {name}")
        try:
            yield
            db.run(f"release savepoint {name}")
        except BaseException as error:
            try:
                db.run(f"rollback to savepoint {name}")
                db.run(f"release savepoint {name}")
            except HoldfastError as failure:
                _roll_back(db)  # the caller must not be able to commit the block's partial writes
                if failure.code == "TRANSACTION_STATE":
                    raise _ended_by_work() from error
                if failure.code != "STORE_UNAVAILABLE":
                    message = "could not roll back to the savepoint, so the whole transaction was rolled back"
                    raise HoldfastError("TRANSACTION_ABORTED", message) from error
            raise


class _Django(Layer):
    def driver(self) -> Driver:
        self._given.validate_thread_sharing()
        self._refuse_aborted()
        self._given.ensure_connection()
        return driver_of(self._given.connection, self._tables)

    def has_begun(self) -> bool:
        return self._given.in_atomic_block or not self._given.get_autocommit() or super().has_begun()

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        with self._atomic(), self._given.cursor() as cursor:
            yield cursor

    @contextmanager
    def _savepoint(self, db: Driver) -> Iterator[None]:
        if not self._given.in_atomic_block:
            raise HoldfastError("UNSUPPORTED", "with Django, open the transaction with transaction.atomic()")
        with self._atomic():
            yield
            # Raise an error if the transaction is aborted. Django would roll it back silently.
            self._refuse_aborted()

    def _atomic(self) -> Any:
        return import_module("django.db.transaction").atomic(using=self._given.alias)

    def _refuse_aborted(self) -> None:
        if self._given.needs_rollback:
            raise store_error("TRANSACTION_ABORTED")


class _SqlAlchemy(Layer):
    def driver(self) -> Driver:
        connection = self._given.connection() if self._is_session() else self._given
        if not connection.in_transaction():
            connection.begin()  # otherwise commit() would not reach the driver
        return driver_of(connection.connection.dbapi_connection, self._tables)

    def join(self, subject: str) -> Driver:
        db = super().join(subject)
        if self._is_session():
            # Write the Session's pending changes first. They must lock their rows before an outbox message
            # gets its sequence number.
            self._given.flush()
        return db

    def has_begun(self) -> bool:
        return bool(self._given.in_transaction())

    def expire(self) -> None:
        if self._is_session():
            self._given.expire_all()

    @contextmanager
    def transaction(self) -> Iterator[Any]:
        with self._given.begin():
            yield self._given

    @contextmanager
    def _savepoint(self, db: Driver) -> Iterator[None]:
        with self._given.begin_nested() as nested:
            self.driver()  # a Session sends SAVEPOINT only when it is asked for its connection
            try:
                yield
            finally:
                if not self._given.in_nested_transaction():
                    raise _ended_by_work()
            # The savepoint is inactive if a flush failed and the application caught the error.
            if not nested.is_active:
                raise store_error("TRANSACTION_ABORTED")

    def _is_session(self) -> bool:
        return hasattr(self._given, "flush")


def _roll_back(db: Driver) -> None:
    with suppress(Exception):  # a failed rollback must not hide the original error
        if db.is_autocommit():
            db.run("rollback")
        else:
            db.connection.rollback()


def _ended_by_work() -> HoldfastError:
    return HoldfastError(
        "TRANSACTION_STATE",
        "the work must not commit or roll back; the transaction has ended and may be partly committed",
        outcome="unknown",
    )

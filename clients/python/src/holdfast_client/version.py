"""Optimistic locking.

If every update stores a greater version, two updates of the same version cannot both succeed. The database
therefore computes the next version in the column's own type and precision. A trigger may still replace that
value, so the version is read back, and the update is rolled back unless the version has grown.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, TypeVar, cast

from ._checks import INT64_MAX, check, invalid, is_count, is_name, is_one_of
from ._driver_errors import store_error
from ._drivers import Driver, Sqlite
from ._layers import layer_of
from .errors import HoldfastError

VersionKind = Literal["counter", "timestamp"]
V = TypeVar("V", int, str)


class Versioned(NamedTuple):
    """`version` is an int for a counter, and the database's own text for a timestamp."""

    row: dict[str, Any]
    version: Any


def read_versioned(
    cursor: object,
    table: str,
    key: Mapping[str, object],
    *,
    column: str = "version",
    kind: VersionKind = "counter",
) -> Versioned | None:
    """Returns one row with its version, without a lock, or None if no row has the key."""
    _check_row("read_versioned", table, key, column, kind)
    found = _Column(layer_of(cursor).driver(), table, column, kind).read(key, None)
    return None if found is None else Versioned(found.row, found.version)


def update_versioned(
    cursor: object,
    table: str,
    key: Mapping[str, object],
    expected: V,
    changes: Mapping[str, object],
    *,
    column: str = "version",
    kind: VersionKind = "counter",
) -> V:
    """Updates the row in your open transaction if it has the expected version. Returns the new version.

    If several updates expect the same version, at most one is applied. After an error, no row has changed.
    Raises VERSION_CONFLICT if the row has another version or was deleted.
    Raises CONFIG_INVALID if the key matches several rows or the column cannot store versions.
    Raises STATEMENT_FAILED if a trigger or row security skipped the update.
    """
    _check_row("update_versioned", table, key, column, kind)
    check(
        "update_versioned",
        is_count("expected", expected, -INT64_MAX) if kind == "counter" else is_name("expected", expected),
        _are_columns("changes", changes, column),
    )
    layer = layer_of(cursor)
    db = layer.join("update_versioned")
    versions = _Column(db, table, column, kind)
    layer.expire()
    with layer.savepoint(db):
        if not versions.update(key, expected, changes):
            raise _not_updated(table, expected, versions.read(key, expected))
        after = versions.read({name: changes.get(name, value) for name, value in key.items()}, expected)
        if after is None or not after.is_greater:
            if after is not None and versions.is_overtaken(after.version, expected):
                raise store_error("SERIALIZATION_FAILURE")
            raise versions.unfit("the update did not store a greater version; check the table's triggers")
        return cast(V, after.version)


class _Found(NamedTuple):
    row: dict[str, Any]
    version: int | str
    is_equal: bool
    is_greater: bool


class _Column:
    def __init__(self, db: Driver, table: str, column: str, kind: VersionKind) -> None:
        self._db = db
        self._table = table
        self._column = column
        self._kind = kind
        self._from = db.name(*table.split("."))
        self._name = db.name(column)

    def read(self, key: Mapping[str, object], expected: int | str | None) -> _Found | None:
        """Reads the row. Compares versions in SQL, because a timestamp's text depends on the time zone."""
        name = self._name
        text, greater = f"cast({name} as text)", f"{name} > ?"
        if isinstance(self._db, Sqlite) and self._kind == "timestamp":
            text = f"case when typeof({name}) = 'text' and julianday({name}) is not null then {name} end"
            greater = f"julianday({name}) > julianday(?)"
        elif isinstance(self._db, Sqlite):
            text = f"case when typeof({name}) = 'integer' then {text} end"
        where, values = self._db.equal_to(key)
        select = f"select *, {text}, {name} = ?, {greater} from {self._from} where {where} limit 2"
        found = self._db.run(select, expected, expected, *values)
        if not self._is_one(len(found.rows)):
            return None
        *row, version, is_equal, is_greater = found.rows[0]
        is_counter = self._kind == "counter"
        if version is None or (is_counter and not version.removeprefix("-").isdecimal()):
            raise self.unfit(f"its value is not a {self._kind}")
        return _Found(
            dict(zip(found.columns, row)), int(version) if is_counter else version, is_equal, is_greater
        )

    def update(self, key: Mapping[str, object], expected: int | str, changes: Mapping[str, object]) -> bool:
        """Updates the row if its version equals `expected`, and returns whether it did.

        If several updates run concurrently, only the first still finds that version.
        """
        db = self._db
        following = self._next_in_sqlite(expected) if isinstance(db, Sqlite) else self._next_in_postgres()
        assignments = ", ".join(f"{db.name(name)} = ?" for name in changes)
        where, values = db.equal_to({**key, self._column: expected})
        text = f"update {self._from} set {assignments}, {self._name} = {following} where {where}"
        return self._is_one(db.run(text, *changes.values(), *values).changed)

    def is_overtaken(self, stored: int | str, expected: int | str) -> bool:
        """Returns whether a trigger moved the version backwards by storing now().

        now() returns the time at which this transaction started. A transaction that started later may already
        have stored a later time.
        """
        if isinstance(self._db, Sqlite) or self._kind == "counter":
            return False
        type_name, modifier = self._postgres_type()
        value, rounded = f"?::{type_name}", f"{type_name}({6 if modifier < 0 else modifier})"
        condition = f"{value} = now()::{rounded} and {value} <> now()"
        select = f"select 1 where {condition} and {value} <= clock_timestamp()::{rounded}"
        # Return False if the column stores only whole seconds, because a retry would store the same value.
        return modifier != 0 and bool(self._db.run(select, stored, expected, expected).rows)

    def unfit(self, reason: str) -> HoldfastError:
        return invalid("version", f'"{self._column}" of "{self._table}" cannot store versions: {reason}')

    def _is_one(self, rows: int) -> bool:
        check("version", rows <= 1 or f'the key matches several rows of "{self._table}"; use a unique key')
        return rows == 1

    def _next_in_sqlite(self, expected: int | str) -> str:
        name = self._name
        if isinstance(expected, int):
            return f"{name} + 1"
        form = "'%Y-%m-%dT%H:%M:%fZ'" if "T" in expected else "'%Y-%m-%d %H:%M:%f'"
        later = f"max(strftime({form}, 'now'), strftime({form}, {name}, '+0.001 seconds'))"
        # SQLite does not enforce types. Keep a value that is not a timestamp, so that `read` rejects it.
        return f"case when {name} glob '????-??-??[ T]*' then coalesce({later}, {name}) else {name} end"

    def _next_in_postgres(self) -> str:
        type_name, modifier = self._postgres_type()
        if self._kind == "counter" and type_name in ("int2", "int4", "int8", "numeric"):
            return f"{self._name} + 1"
        if self._kind == "timestamp" and type_name in ("timestamp", "timestamptz"):
            digits = 6 if modifier < 0 else modifier
            step = f"interval '{10 ** (6 - digits)} microseconds'"
            return f"greatest(clock_timestamp()::{type_name}({digits}), {self._name} + {step})"
        raise self.unfit(f"the type {type_name} is not a {self._kind}")

    def _postgres_type(self) -> tuple[str, int]:
        """Returns the column's type and precision. For a CREATE DOMAIN type, returns the base type."""
        rows = self._db.run(
            "with recursive chain (id, modifier) as ("
            " select atttypid, atttypmod from pg_attribute where attrelid = ?::regclass and attname = ?"
            " union all select typbasetype, typtypmod"
            " from chain join pg_type on oid = id where typtype = 'd')"
            # The bit mask 80 selects INSTEAD OF UPDATE triggers. Such a trigger does not check the version
            # again after it has waited for a row lock.
            " select typname, modifier,"
            " exists (select from pg_trigger where tgrelid = ?::regclass and tgtype & 80 = 80)"
            " from chain join pg_type on oid = id where typtype <> 'd'",
            self._from,
            self._column,
            self._from,
        ).rows
        if not rows:
            raise self.unfit("the column does not exist")
        [(type_name, modifier, is_replaced)] = rows
        if is_replaced:
            raise self.unfit("an INSTEAD OF trigger replaces the update; use the view's underlying table")
        return type_name, modifier


def _not_updated(table: str, expected: int | str, found: _Found | None) -> HoldfastError:
    if found is None:
        message = f'the row of "{table}" with version {expected} no longer exists'
    elif found.is_equal:
        message = f'the row of "{table}" has the expected version, but a trigger or row security skipped it'
        return HoldfastError("STATEMENT_FAILED", message, details={"table": table})
    else:
        message = f'the row of "{table}" has version {found.version}, not {expected}'
    details = {"table": table, "expected": expected, "actual": None if found is None else found.version}
    return HoldfastError("VERSION_CONFLICT", message, details=details)


def _check_row(subject: str, table: str, key: object, column: str, kind: str) -> None:
    check(
        subject,
        is_name("table", table),
        _are_columns("key", key, column),
        is_one_of("kind", kind, ("counter", "timestamp")),
    )


def _are_columns(name: str, given: object, column: str) -> bool | str:
    if not isinstance(given, Mapping) or not given:
        return f"{name} must map at least one column to a value"
    return column not in given or f'{name} must not contain the version column "{column}"'

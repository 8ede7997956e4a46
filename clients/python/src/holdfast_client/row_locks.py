"""Locks rows until the transaction ends."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from typing import Any, Literal

from ._checks import check, is_count, is_name, is_one_of
from ._drivers import Driver, Sqlite
from ._layers import Layer, layer_of
from .errors import HoldfastError

_WAITS = {"block": "", "nowait": " nowait", "skip-locked": " skip locked"}


def lock_rows(
    cursor: object,
    table: str,
    where: Mapping[str, object] | str,
    values: Sequence[object] = (),
    *,
    wait: Literal["block", "nowait", "skip-locked"] = "block",
    strength: Literal["update", "no-key-update", "share", "key-share"] = "update",
    order_by: Sequence[str] = (),
    limit: int | None = None,
) -> list[dict[str, Any]]:
    """Locks the matching rows in your open transaction and returns them.

    `where` maps columns to values, or is an SQL condition with a `?` for each of `values`.
    With `nowait` it raises ROW_LOCKED, and the transaction stays usable. SQLite locks the whole file, and
    raises UNSUPPORTED for `skip-locked` and for strengths other than `update`.
    """
    check(
        "lock_rows",
        is_name("table", table),
        (isinstance(where, (Mapping, str)) and len(where) > 0) or "where must name columns or a condition",
        isinstance(where, str) or not values or "`values` is allowed only if `where` is an SQL string",
        is_one_of("wait", wait, _WAITS),
        is_one_of("strength", strength, ("update", "no-key-update", "share", "key-share")),
        not isinstance(order_by, str) or "order_by must be a list of columns",
        limit is None or is_count("limit", limit, 1),
    )
    layer = layer_of(cursor)
    db = layer.driver()
    name = db.name(*table.split("."))
    if not isinstance(where, str):
        where, values = db.equal_to(where)
    # The condition might end with an SQL `--` comment. Without the line break, the lock clause would become
    # part of that comment.
    text = f"select * from {name} where ({where}\n)"
    if order_by:
        text += f" order by {', '.join(db.name(column) for column in order_by)}"
    if limit is not None:
        text += f" limit {limit}"
    try:
        if isinstance(db, Sqlite):
            _lock_file(layer, db, name, wait, strength)
            found = db.run(text, *values)
        else:
            layer.join("lock_rows")
            with layer.savepoint(db) if wait == "nowait" else nullcontext():
                found = db.run(f"{text} for {strength.replace('-', ' ')}{_WAITS[wait]}", *values)
    except HoldfastError as error:
        if wait != "nowait" or error.code not in ("LOCK_TIMEOUT", "STORE_BUSY"):
            raise
        subject = f'the SQLite file of "{table}"' if isinstance(db, Sqlite) else f'a row of "{table}"'
        message = f"{subject} is locked by another transaction"
        raise HoldfastError("ROW_LOCKED", message, details={"subject": subject}) from error.__cause__
    layer.expire()
    return [dict(zip(found.columns, row)) for row in found.rows]


def _lock_file(layer: Layer, db: Driver, table: str, wait: str, strength: str) -> None:
    if wait == "skip-locked" or strength != "update":
        message = "SQLite locks the whole file; skip-locked and strengths other than update need PostgreSQL"
        raise HoldfastError("UNSUPPORTED", message)
    with _without_waiting(db) if wait == "nowait" else nullcontext():
        layer.join("lock_rows")
        # A deferred transaction gets the lock with its first write, even if that write matches no row.
        db.run(f"delete from {table} where 0")


@contextmanager
def _without_waiting(db: Driver) -> Iterator[None]:
    [(before_ms,)] = db.run("pragma busy_timeout").rows
    db.run("pragma busy_timeout = 0")
    try:
        yield
    finally:
        db.run(f"pragma busy_timeout = {before_ms}")

"""Refuses the writes of a lock's former holder."""

from __future__ import annotations

from ._checks import check, is_count, is_name
from ._layers import layer_of
from .errors import HoldfastError
from .tables import DEFAULT_TABLES, Tables


def check_fence(
    cursor: object, resource: str, token: int, holder: str, *, tables: Tables = DEFAULT_TABLES
) -> None:
    """Presents the fencing token of an exclusive lock. Call it before the writes of your transaction.

    Raises STALE_FENCE if the resource has already accepted a higher token, or the same token from another
    holder. Two holders can get the same token if the lock's store was restored from a backup. After this
    error, roll the transaction back.
    """
    check(
        "check_fence", is_name("resource", resource, 500), is_count("token", token), is_name("holder", holder)
    )
    db = layer_of(cursor, tables).join("check_fence")
    table = db.table("fence")
    # Update the row even if it already has this token. The update locks the row, so the lock's next holder
    # must wait for this transaction.
    accepted = db.run(
        f"insert into {table} as present (resource, token, holder) values (?, ?, ?)"
        " on conflict (resource) do update set token = excluded.token, holder = excluded.holder"
        " where present.token < excluded.token"
        " or (present.token = excluded.token and present.holder = excluded.holder)",
        resource,
        token,
        holder,
    )
    if accepted.changed == 1:
        return
    [(current,)] = db.run(f"select token from {table} where resource = ?", resource).rows
    stale = f"is stale, because the resource has accepted the newer token {current}"
    reason = "belongs to another holder" if current == token else stale
    raise HoldfastError(
        "STALE_FENCE",
        f'fencing token {token} of "{resource}" {reason}'
        ' (if new lock holders also get this error, see "holdfast fences reset")',
        details={"resource": resource, "presented": token, "current": current},
    )

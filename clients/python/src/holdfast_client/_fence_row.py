"""Stores a fencing token. src/primitives/fence/fence-statements.ts describes the row."""

from typing import TYPE_CHECKING, Protocol

from .errors import StaleFenceError

if TYPE_CHECKING:
    from ._database import Database

_RETENTION_MS = 3_600_000


class FencedLock(Protocol):
    """A held lock, or any object with the same attributes."""

    @property
    def name(self) -> str: ...
    @property
    def token(self) -> int: ...
    @property
    def holder(self) -> str: ...


async def store_token(db: Database, schema: str, lock: FencedLock, *, expires: bool) -> None:
    """Raises StaleFenceError for a stale token. The row expires if all writers have set `expires`."""
    resource, token, holder = lock.name, lock.token, lock.holder
    table = db.table(schema, "fence")
    expiry = f"{db.now_ms} + {_RETENTION_MS}" if expires else "null"
    # Update the row even if it already has this token. The update locks the row, so the lock's next holder
    # must wait for this transaction.
    if await db.run(
        f"insert into {table} as present (resource, token, holder, expires_at_ms) values (?, ?, ?, {expiry})"
        " on conflict (resource) do update set token = excluded.token, holder = excluded.holder,"
        " engine = null,"
        " expires_at_ms = case when present.expires_at_ms is not null then excluded.expires_at_ms end"
        f" where present.token < excluded.token or present.expires_at_ms < {db.now_ms}"
        " or (present.token = excluded.token and present.holder = excluded.holder) returning token",
        resource,
        token,
        holder,
    ):
        return
    [(current,)] = await db.run(f"select token from {table} where resource = ?", resource)
    if db.is_postgres:
        await db.abort()
    stale = f"is stale, because the resource has accepted the newer token {current}"
    reason = "belongs to another holder" if current == token else stale
    raise StaleFenceError(
        f'fencing token {token} of "{resource}" {reason}'
        ' (if new lock holders also get this error, see "holdfast fences reset")',
        details={"resource": resource, "presented": token, "current": current},
    )

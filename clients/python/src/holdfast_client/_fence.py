"""Rejects the writes of a lock's former holder."""

from __future__ import annotations

from typing import Protocol

from ._checks import check, is_count, is_name
from ._database import DEFAULT_SCHEMA, Database
from ._early_release import note_fenced
from ._schema import begin_write
from .errors import StaleFenceError


class FencedLock(Protocol):
    """A held lock, or any object with the same attributes."""

    @property
    def name(self) -> str: ...
    @property
    def token(self) -> int: ...
    @property
    def holder(self) -> str: ...


async def check_fence(db: Database, /, lock: FencedLock, *, schema: str = DEFAULT_SCHEMA) -> None:
    """Checks and records a lock's fencing token. Call it before the first read of your transaction.

    Raises StaleFenceError if the database has already accepted a higher token for this lock, or the same
    token from another holder. Two holders can get the same token if the lock's store was restored from a
    backup. After this error, roll the transaction back. On PostgreSQL, it can no longer commit.
    """
    check("check_fence", hasattr(lock, "token") or "pass the lock of `with client.lock(name) as lock`")
    resource, token, holder = lock.name, lock.token, lock.holder
    check("check_fence", is_name("name", resource, 500), is_count("token", token), is_name("holder", holder))
    note_fenced(holder)
    await begin_write(db, "check_fence", schema)
    table = db.table(schema, "fence")
    # Update the row even if it already has this token. The update locks the row, so the lock's next holder
    # must wait for this transaction.
    if await db.run(
        f"insert into {table} as present (resource, token, holder) values (?, ?, ?)"
        " on conflict (resource) do update set token = excluded.token, holder = excluded.holder"
        " where present.token < excluded.token"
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

"""The statements on the row of a lock. src/primitives/fence/fence-statements.ts describes that row."""

import re
from typing import NamedTuple, Protocol

from ._database import Database
from ._driver_errors import causes_of
from .errors import HoldfastError, StaleFenceError, UnsupportedError

RETENTION_MS = 3_600_000
RENEWAL_MS = RETENTION_MS // 6
"""A holder records its token again after this time, so that its row does not expire."""


class FencedLock(Protocol):
    """A held lock, or any object with the same attributes."""

    @property
    def name(self) -> str: ...
    @property
    def token(self) -> int: ...
    @property
    def holder(self) -> str: ...


class Grant(NamedTuple):
    """Only the tokens of one engine and namespace are comparable. An older server does not name them."""

    name: str
    token: int
    holder: str
    engine: str | None
    namespace: str | None
    may_restart: bool
    """True if a recreated engine counts from the start again, so that a later holder has a lower token."""


class Row(NamedTuple):
    resource: str
    token: int
    holder: str
    is_fresh: bool
    """False if its holder must renew it."""


async def store_token(db: Database, schema: str, lock: FencedLock) -> None:
    """For `check_fence`, whose row never expires. Raises StaleFenceError."""
    table = db.table(schema, "fence")
    # Update the row even if it already has this token. The update locks the row, so the lock's next holder
    # must wait for this transaction.
    if await db.run(
        f"insert into {table} as present (resource, token, holder) values (?, ?, ?)"
        " on conflict (resource) do update set token = excluded.token, holder = excluded.holder,"
        " engine = null, expires_at_ms = null"
        f" where present.token < excluded.token or present.expires_at_ms < {db.now_ms}"
        " or (present.token = excluded.token and present.holder = excluded.holder) returning token",
        *(lock.name, lock.token, lock.holder),
    ):
        return
    [(current,)] = await db.run(f"select token from {table} where resource = ?", lock.name)
    if db.is_postgres:
        await db.abort()
    raise stale_error(lock, current)


async def record_token(db: Database, schema: str, grant: Grant, replaces: str | None = None) -> Row:
    """Stores the token unless it is stale, locks the row, and returns it as it is now.

    The token also takes the place of the holder `replaces`, even if that has a higher one.
    """
    expiry = f"(({db.now_ms} + {RETENTION_MS}) / {RENEWAL_MS} + 1) * {RENEWAL_MS}"
    while True:
        written = await db.run(
            f"""insert into {db.table(schema, "fence")} as stored
              (resource, token, holder, engine, namespace, expires_at_ms)
            select {_resource(db, schema)}, cast(? as bigint), cast(? as text), engine, namespace, {expiry}
            from {_GIVEN}
            where true
            on conflict (resource) do update
            set token = excluded.token,
              holder = excluded.holder,
              engine = case when stored.expires_at_ms is not null then excluded.engine end,
              namespace = excluded.namespace,
              expires_at_ms = case when stored.expires_at_ms is not null then excluded.expires_at_ms end
            where stored.expires_at_ms < {db.now_ms}
              or ({_is_of_other_lock(db, "stored", "excluded")} is not true and (
                stored.token < excluded.token
                or (stored.holder = excluded.holder and stored.expires_at_ms < excluded.expires_at_ms)
                or (stored.holder = cast(? as text) and stored.expires_at_ms is not null)
              ))
            returning resource""",
            *(grant.token, grant.holder, *_given(grant), replaces),
        )
        if written:
            return Row(written[0][0], grant.token, grant.holder, True)
        # There is none if a lock of another namespace has just taken the plain name.
        if (row := await read_row(db, schema, grant)) is not None:
            return row


async def read_row(db: Database, schema: str, grant: Grant) -> Row | None:
    rows = await db.run(
        f"""/*NO LOAD BALANCE*/select resource, token, holder,
          expires_at_ms is null or expires_at_ms > {db.now_ms} + {RETENTION_MS - RENEWAL_MS}
        from {db.table(schema, "fence")}
        where resource = (select {_resource(db, schema)} from {_GIVEN})""",
        *_given(grant),
    )
    return Row(*rows[0]) if rows else None


async def is_row_shared(db: Database, schema: str, resource: str) -> bool:
    """Returns whether another transaction has checked the row. If none has locked it, this one does."""
    row = f"select 1 from {db.table(schema, 'fence')} where resource = ?"
    return db.is_postgres and bool(
        await db.run(
            f"/*NO LOAD BALANCE*/select 1 where case when not exists ({row} for update skip locked)"
            f" then exists ({row} for share skip locked) end",
            *(resource, resource),
        )
    )


async def check_token(db: Database, schema: str, grant: Grant, resource: str, is_read: bool = False) -> None:
    """Raises StaleFenceError, or keeps other holders from recording their tokens until the commit.

    A former holder may still read, so for a read on PostgreSQL, it skips the row of another holder.
    """
    try:
        if db.is_postgres:
            # Holdfast cannot see when the transaction began, so it always asks about the snapshot.
            check = (
                f"{db.table(schema, 'fence_check')}(?, cast(? as bigint), ?, cast(? as integer) = 1, true)"
            )
            values = [resource, grant.token, grant.holder, int(grant.may_restart)]
            if is_read:
                check += f" from {db.table(schema, 'fence')} where resource = ? and holder = ?"
                values += resource, grant.holder
            await db.run(f"/*NO LOAD BALANCE*/select {check}", *values)
        elif rows := await db.run(
            f"update {db.table(schema, 'fence')} set token = token"  # takes the write lock in any case
            " where resource = ? and holder <> ? and (token >= ? or ?) returning token",
            *(resource, grant.holder, grant.token, int(grant.may_restart)),
        ):
            raise stale_error(grant, rows[0][0])
    except HoldfastError as error:
        found = re.search(r"stale fence [0-9a-f]+ (\d+|snapshot)", " ".join(map(str, causes_of(error))))
        if found is None:
            raise
        raise (
            snapshot_error(grant.name) if found[1] == "snapshot" else stale_error(grant, int(found[1]))
        ) from None


def stale_error(lock: FencedLock, current: int) -> StaleFenceError:
    stale = f"is stale, because the resource has accepted the newer token {current}"
    reason = stale if current > lock.token else "belongs to another holder"
    return StaleFenceError(
        f'fencing token {lock.token} of "{lock.name}" {reason}'
        ' (if new lock holders also get this error, see "holdfast fences reset")',
        details={"resource": lock.name, "presented": lock.token, "current": current},
    )


def snapshot_error(name: str) -> UnsupportedError:
    return UnsupportedError(
        f'the lock "{name}" is newer than the snapshot of its transaction, which therefore cannot see the'
        " previous holder's writes; acquire the lock before the transaction, or use read committed"
    )


_GIVEN = (
    "(select cast(? as text) as name, cast(? as text) as qualified, cast(? as text) as engine,"
    " cast(? as text) as namespace) as given"
)


def _given(grant: Grant) -> tuple[str | None, ...]:
    return grant.name, f"{grant.name} ({grant.engine} {grant.namespace})", grant.engine, grant.namespace


def _resource(db: Database, schema: str) -> str:
    """A lock uses the row with its plain name, unless that belongs to a lock of another namespace."""
    others = f"select 1 from {db.table(schema, 'fence')} as other where other.resource ="
    is_taken = f"exists ({others} given.name and {_is_of_other_lock(db, 'other', 'given')})"
    return (
        f"case when exists ({others} given.qualified) or {is_taken} then given.qualified else given.name end"
    )


def _is_of_other_lock(db: Database, row: str, lock: str) -> str:
    return (
        f"({row}.engine is not null"
        f" and ({row}.engine <> {lock}.engine or {row}.namespace <> {lock}.namespace)"
        f" and {row}.expires_at_ms >= {db.now_ms})"
    )

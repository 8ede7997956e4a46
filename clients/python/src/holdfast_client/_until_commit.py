"""Makes a lock that is acquired inside a transaction that Holdfast knows protect it until the commit.

The application may commit long after it has released the lock, and Holdfast does not see that. So the
transaction takes two locks of PostgreSQL, which end with it:

- An advisory lock on the name, before it asks for the distributed lock. Other transactions wait there, where
  PostgreSQL detects deadlocks, and this one can take the distributed lock again.
- The row of the fence. Holders that acquired the lock before their transaction wait there.

On SQLite, the transaction has the only write lock, so it needs no advisory lock.
"""

import hashlib
import threading

from ._callbacks import Callback
from ._database import Database
from ._guards import guards
from ._holding import refuse_older_snapshot, still_open

_LOCK_TIMEOUT_MAX_MS = 2**31 - 1

# A DO block takes no parameters, so they are passed as settings. A timeout leaves the transaction usable.
_WAIT = """
    do $$
    declare before text default current_setting('lock_timeout');
    begin
      perform set_config('lock_timeout', current_setting('holdfast.lock_timeout'), true);
      perform pg_advisory_xact_lock(current_setting('holdfast.lock_key')::bigint);
      perform set_config('lock_timeout', before, true);
    exception when lock_not_available then null;
    end $$"""


def current_callback(is_async: bool) -> Callback | None:
    """Returns the function of `once`, a handler or a step, if the caller can use its connection."""
    callback = next((one for one in reversed(guards.get()) if isinstance(one, Callback)), None)
    if callback is None or callback.has_ended or callback.thread != threading.get_ident():
        return None
    return callback if is_async or not callback.db.is_async else None


async def wait_for_turn(db: Database, schema: str, name: str, wait_ms: int | None) -> bool:
    """Takes the advisory lock. Returns False if the transaction's role cannot record a token."""
    if not db.is_postgres:
        return True
    await refuse_older_snapshot(db, name)
    digest = hashlib.sha256(f"holdfast lock {schema} {name}".encode()).digest()
    key = str(int.from_bytes(digest[:8], "big", signed=True))
    take = (
        "/*NO LOAD BALANCE*/select pg_try_advisory_xact_lock(?::text::bigint),"
        " has_table_privilege(oid, 'update') from pg_catalog.pg_class where relname = 'holdfast_fence'"
        " and relnamespace = (select oid from pg_catalog.pg_namespace where nspname = ?)"
    )
    rows = await db.run(take, key, schema)
    if rows and not rows[0][0] and wait_ms != 0:
        await db.run(
            "/*NO LOAD BALANCE*/select set_config('holdfast.lock_key', ?, true),"
            " set_config('holdfast.lock_timeout', ?, true)",
            *(key, str(0 if wait_ms is None else min(wait_ms, _LOCK_TIMEOUT_MAX_MS))),
        )
        await db.run(_WAIT)
        rows = await db.run(take, key, schema)
    if rows and not rows[0][0]:
        raise still_open(name)
    return bool(rows and rows[0][1])

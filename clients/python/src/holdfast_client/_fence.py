"""Rejects the writes of a lock's former holder."""

from ._checks import check, is_count, is_name
from ._database import DEFAULT_SCHEMA, Database
from ._fence_row import FencedLock, store_token
from ._guards import outside
from ._schema import begin_write


async def check_fence(db: Database, /, lock: FencedLock, *, schema: str = DEFAULT_SCHEMA) -> None:
    """Checks and records a lock's fencing token. Call it before the first read of your transaction.

    You need it only for a database that is not the lock's `fence`, and in threads that lack your context.

    Raises StaleFenceError if the database has already accepted a higher token for this lock, or the same
    token from another holder. Two holders can get the same token if the lock's store was restored from a
    backup. After this error, roll the transaction back. On PostgreSQL, it can no longer commit.
    """
    check("check_fence", hasattr(lock, "token") or "pass the lock of `with client.lock(name) as lock`")
    resource, token, holder = lock.name, lock.token, lock.holder
    check("check_fence", is_name("name", resource, 500), is_count("token", token), is_name("holder", holder))
    with outside():  # after a shared lock on the row, two transactions of one holder would deadlock here
        await begin_write(db, "check_fence", schema)
        await store_token(db, schema, lock)

"""The connection of one attempt of a service, and the blocks of `service.transaction()` that join it."""

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Any

from ._callbacks import Callback
from ._connect import database_of, joined, take_connection
from ._database import Database
from ._driver_errors import is_from, refusal_in, store_error
from ._guards import guards, joinable
from ._loan import Loan
from ._turns import Turn
from .errors import HoldfastError, TransactionStateError


class Lease:
    state = "none"
    _given: Any = None

    def __init__(self, connect: Callable[[], Any], is_async: bool) -> None:
        self.connect = connect
        self._is_async = is_async
        self._loan = Loan(is_async)

    async def obtain(self, stack: AsyncExitStack) -> Database:
        """Treats any failure to connect as an outage, whatever the class of the error."""
        around = tuple([one for one in joinable.get() if one.is_lent])
        try:
            self._given = await take_connection(stack, self.connect, self._is_async)
            db = database_of(self._given, self._is_async)
            if callable(self._given):  # a scoped session
                self._given = db.given
            db.guard = self._loan
            stack.push(partial(self._end, db, around))
            if db.has_begun():
                raise TransactionStateError("connect must return a connection without an open transaction")
            await db.open()
        except HoldfastError:
            raise
        except Exception as error:
            raise store_error("STORE_UNAVAILABLE") from error
        self.state = "obtained"
        joinable.set((*around, self))
        return db

    def _end(self, db: Database, around: tuple[Lease, ...], *_: object) -> None:
        joinable.set(around)  # a framework may leave a block in another context, where `reset` would fail
        self._loan.end()
        db.release()

    def own_refusal(self, error: Exception) -> BaseException | None:
        """Ignores the error that the function has raised, because it may come from another database."""
        return self._loan.refusal or (None if self._loan.has_work_failed else refusal_in(error))

    @property
    def is_lent(self) -> bool:
        return self.state == "in use" and self._loan.is_lent

    def hand_over(self) -> Any:
        self.state = "in use"
        return self._loan.lend(self._given)


@asynccontextmanager
async def transaction_block(connect: Callable[[], Any], is_async: bool) -> AsyncIterator[Any]:
    """Opens a savepoint in the transaction that has led to this call, or else a new transaction."""
    lease = next((one for one in reversed(joinable.get()) if one.connect == connect and one.is_lent), None)
    given = _of_callback(connect) if lease is None else lease.hand_over()
    async with AsyncExitStack() as stack:
        if given is None:
            lease = Lease(connect, is_async)
            db = await lease.obtain(stack)
            await stack.enter_async_context(db.transaction())
            given = lease.hand_over()
        else:
            db = await stack.enter_async_context(joined(given, is_async=is_async))
            await db.join("transaction")
            await stack.enter_async_context(db.savepoint())
        db.has_run_work = has_failed = True
        try:
            yield given
            has_failed = False
        finally:
            await db.guard.work_ended(has_failed)


def _of_callback(connect: Any) -> Any:
    """Returns the connection of the surrounding `once` or `handle`, if `connect` returns ones like it."""
    makes_sessions = is_from(connect, "sqlalchemy") and hasattr(connect, "kw")
    source = connect.kw.get("bind") if makes_sessions else getattr(connect, "__self__", None)
    pool = getattr(source, "pool", source)
    for one in reversed(guards.get()):
        if isinstance(one, Callback) and not one.has_ended and pool is not None and one.pool is pool:
            if isinstance(one.db.guard, Turn) and hasattr(one.db.given, "flush") == makes_sessions:
                return one.db.given
    return None

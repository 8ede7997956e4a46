"""Keeps overlapping work on one connection from losing or doubling writes.

`once` and `handle` run the application's work in a savepoint. A savepoint belongs to the connection, not to
a task, so its rollback undoes whatever other tasks have written meanwhile, and misses what they write later.

- Holdfast's calls on one connection take turns. A call that has waited for one that failed is rejected,
  because its caller may already be rolling back. Threads do not wait, but are rejected.
- A task that the work has started is *inside* the call. If the work fails, the task's statements on this
  connection are rejected, unless the task later acquires the connection from the pool itself.
- Any other task is a *bystander*. If one has used the connection and the work fails, the whole transaction is
  aborted. If one has ended the transaction, the call's own statements are rejected.

The work uses the application's own connection, for which Holdfast cannot hand out a stand-in. Each
asynchronous library therefore reports its statements to `statement`. Threads do not inherit the context that
marks a task as inside, so synchronous libraries do not report.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, nullcontext
from contextvars import ContextVar
from weakref import WeakValueDictionary

from ._coroutines import InFlight, current_runner
from .errors import TransactionStateError

_WAIT_SECONDS = 30

_inside: ContextVar[tuple[Turn, ...]] = ContextVar("holdfast_turns", default=())
_open: set[Turn] = set()
_queues: WeakValueDictionary[tuple[int, Turn | None], _Queue] = WeakValueDictionary()


class Turn:
    """One call of Holdfast on a connection of the application."""

    def __init__(self, connection: object, is_async: bool, is_in_transaction: Callable[[], bool]) -> None:
        self.connections = {id(connection): connection}
        """The connection or session, by id. `_watch` later adds the connection that a session uses."""
        self.is_in_transaction = is_in_transaction
        self.is_returned: Callable[[], bool] = lambda: False
        """Whether the pool has taken the connection back and invalidated this call's references to it."""
        self.in_flight = InFlight()
        self.has_bystanders = False
        self.has_lost_transaction = False
        self._is_async = is_async
        self._owner = current_runner()
        self._thread = threading.get_ident()
        self._has_savepoint = False
        self._has_failed = False

    def __enter__(self) -> Turn:
        _turns_around(*self.connections.values())
        self._token = _inside.set((*_inside.get(), self))
        _open.add(self)
        try:
            self.refuse_other_threads()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        _open.discard(self)
        _inside.reset(self._token)

    def begin_savepoint(self) -> None:
        self._has_savepoint = True
        self.refuse_other_threads()

    async def work_ended(self, has_failed: bool) -> None:
        self._has_failed = has_failed
        if self._is_async:
            await self.in_flight.drained(True)

    def refuse_other_threads(self) -> None:
        for other in _open.copy():
            is_shared = other._thread != self._thread and other.connections.keys() & self.connections.keys()
            if is_shared and (other._has_savepoint or self._has_savepoint):
                raise TransactionStateError("another thread uses this connection during `once` or `handle`")

    def refuse_if_late(self) -> None:
        if self.has_lost_transaction:
            raise TransactionStateError(
                "another task has ended the transaction during this call", outcome="unknown"
            )
        if self._has_failed and current_runner() != self._owner:
            raise TransactionStateError(
                "this task was started by work that has failed and was rolled back; wait for all tasks"
                " before the work raises, for example with asyncio.TaskGroup"
            )


class _Queue:
    """The calls that wait for one connection, at one level of nesting."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._calls = InFlight()
        self._failures = 0

    @asynccontextmanager
    async def first(self) -> AsyncIterator[None]:
        failures, must_wait = self._failures, self._calls.is_busy
        with self._calls:
            try:
                # The wait needs a limit, because the call that has its turn may be waiting for this one.
                await asyncio.wait_for(self._lock.acquire(), _WAIT_SECONDS if must_wait else None)
            except TimeoutError:
                raise TransactionStateError(
                    f"other calls have used the connection for {_WAIT_SECONDS} s"
                ) from None
            try:
                if self._failures != failures:
                    raise TransactionStateError(
                        "a call that overlapped this one on its connection has failed"
                    )
                yield
            except BaseException:
                self._failures += 1
                raise
            finally:
                self._lock.release()


@asynccontextmanager
async def waiting_in_line(connection: object) -> AsyncIterator[None]:
    """For asyncio. Begin the call's `Turn` inside the block."""
    parent = next((turn for turn in reversed(_turns_around(connection)) if turn in _open), None)
    with nullcontext() if parent is None else parent.in_flight:
        async with _queues.setdefault((id(connection), parent), _Queue()).first():
            yield


@contextmanager
def statement(connection: object) -> Iterator[None]:
    """Surrounds each use of a watched connection, by Holdfast or by the application."""
    around = _turns_around(connection)
    turns = [turn for turn in _open.copy() if id(connection) in turn.connections]
    others = [turn for turn in turns if turn not in around]
    with ExitStack() as stack:
        for turn in turns:
            stack.enter_context(turn.in_flight)
        for turn in others:
            turn.has_bystanders = True
        try:
            yield
        finally:
            for turn in others:
                turn.has_lost_transaction = turn.has_lost_transaction or not turn.is_in_transaction()


async def take_from_pool(take: Callable[[], Awaitable[object]]) -> object:
    """Lets this task use the connection that `take` returns, even if an earlier call on it has failed."""
    turns = _inside.get()
    # Hide finished calls, so that the pool's health check of the connection is not rejected.
    token = _inside.set(tuple(turn for turn in turns if turn in _open))
    try:
        connection = await take()
    finally:
        _inside.reset(token)
    _inside.set(tuple(turn for turn in turns if turn in _open or id(connection) not in turn.connections))
    return connection


def _turns_around(connection: object) -> list[Turn]:
    """Returns the calls that this task is inside. Raises an error if it may no longer use the connection."""
    if not (inside := _inside.get()):
        return []
    turns = [turn for turn in inside if turn in _open or not turn.is_returned()]
    around = [turn for turn in turns if id(connection) in turn.connections]
    for turn in around:
        turn.refuse_if_late()
    return around

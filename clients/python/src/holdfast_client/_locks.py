"""Locks as context managers and decorators."""

import asyncio
import inspect
import logging
import math
import os
import re
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import nullcontext
from functools import wraps
from typing import Any, Literal, NamedTuple, cast

from ._calls import DURATION_MAX_MS, Calls, ms_until
from ._checks import check, is_count, is_name
from ._coroutines import finish, run_blocking
from ._database import Database
from ._drivers import is_idle
from ._fence_row import Grant
from ._fenced_databases import FencedDatabase
from ._guards import outside
from ._holding import Holding
from ._until_commit import current_callback, wait_for_turn
from .errors import HoldfastError, LockLostError, LockNotAcquiredError, Outcome, StaleFenceError

_log = logging.getLogger("holdfast")
# A safety margin. The client treats a lock as lost when only this fraction of its TTL remains.
_RESERVE = 0.1


_NO_FENCE = (
    "pass the pool, engine or Django connection that the lock protects as `fence` of the Client, so that a"
    " former holder cannot write; pass fence=False if there is none, or if you call check_fence"
)


class Fence(NamedTuple):
    database: FencedDatabase | Literal[False] | None
    """None if the application has not said whether there is one."""
    schema: str


class Lock:
    """A held lock. `token` is its fencing token."""

    def __init__(self, calls: Calls, held: Any, sent_at: float, schema: str) -> None:
        self.name: str = held.name
        self.token: int = held.token
        self.holder: str = held.holder
        self._calls = calls
        self._held = held
        self._ttl_seconds: float = held.ttlMs / 1_000
        self._valid_until: float = sent_at + held.validMs / 1_000
        self._ended = threading.Event()
        self._is_leaving = False
        self._task: asyncio.Task[None] | None = None
        self._pid = os.getpid()
        grant = Grant(
            held.name, held.token, held.holder, held.engine, held.scope, bool(held.mayRestartTokens)
        )
        self._holding = Holding(grant, schema, self._confirm, lambda: self._valid_until)

    def is_held(self) -> bool:
        """Checks the lease against the local clock. Once the result is False, it stays False."""
        if time.monotonic() >= self._valid_until - self._ttl_seconds * _RESERVE:
            self._ended.set()
        return not self._ended.is_set()

    def _start(self) -> None:
        self._calls.connections.held_locks.add(self)
        if self._calls.connections.is_async:
            self._task = asyncio.create_task(self._keep_alive())
        else:
            threading.Thread(
                target=lambda: run_blocking(self._keep_alive()), name="holdfast-lock", daemon=True
            ).start()

    async def _keep_alive(self) -> None:
        """Renews the lock after each third of its TTL, and retries until it is released or lost."""
        ttl = self._ttl_seconds
        is_failing = False
        while await self._wait(max(min(ttl / 20, 1), self._valid_until - ttl * 2 / 3 - time.monotonic())):
            sent_at = time.monotonic()
            # Use a short timeout, so that a hanging connection leaves time to retry on a new connection.
            timeout_ms = min(self._calls.timeout_ms, ttl * 1_000 / 3)
            try:
                valid_ms = await self._calls.connections.call("renewLock", timeout_ms, held=self._held)
            except HoldfastError as error:
                if isinstance(error, LockLostError):
                    self._ended.set()
                if not self._is_leaving and (not is_failing or isinstance(error, LockLostError)):
                    _log.warning("could not renew lock %r: %s", self.name, error)
                is_failing = True
                continue
            is_failing = False
            if self.is_held():
                self._valid_until = max(self._valid_until, sent_at + valid_ms / 1_000)

    async def _confirm(self) -> bool:
        try:
            await self._calls.call("renewLock", held=self._held)
        except LockLostError:
            return False
        return True

    async def _wait(self, seconds: float) -> bool:
        if self._calls.connections.is_async:
            await asyncio.sleep(seconds)
        else:
            self._ended.wait(seconds)
        return self.is_held()

    async def _leave(self) -> bool:
        """Releases the lock. Returns whether it was held until now."""
        self._holding.end()
        if self._pid != os.getpid():
            return True  # a forked child must not release the lock of its parent
        was_held, self._is_leaving = self.is_held(), True
        self._ended.set()
        if self._task is not None:
            self._task.cancel()
        try:
            return bool(await self._calls.call("releaseLock", held=self._held)) and was_held
        except HoldfastError as error:
            _log.warning("could not release lock %r; it expires by itself: %s", self.name, error)
            return was_held
        finally:
            self._calls.connections.held_locks.discard(self)

    def _lost(self, outcome: Outcome) -> LockLostError:
        return LockLostError(f'lock "{self.name}" (token {self.token}) is no longer held', outcome=outcome)


class _Guard:
    """Acquires the lock separately for each block or call, so that threads and tasks can share one guard."""

    def __init__(
        self, calls: Calls, name: str, ttl_ms: int | None, wait_timeout_ms: int | None, fence: Fence
    ) -> None:
        check(
            "lock",
            is_name("name", name),
            ttl_ms is None or is_count("ttl_ms", ttl_ms, 1, DURATION_MAX_MS),
            wait_timeout_ms is None or is_count("wait_timeout_ms", wait_timeout_ms),
        )
        self._calls = calls
        self._name = name
        self._fence = fence
        self._ttl_ms = ttl_ms
        self._wait_seconds = math.inf if wait_timeout_ms is None else wait_timeout_ms / 1_000
        # There are several entries only if a block still runs after it has lost the lock.
        self._entered: list[tuple[object, Lock]] = []

    async def _enter(self, caller: object) -> Lock:
        deadline = time.monotonic() + self._wait_seconds
        database, schema = self._fence
        callback = current_callback(self._calls.connections.is_async)
        check("lock", database is not None or callback is not None or _NO_FENCE)
        turn = nullcontext() if callback is None else callback.turn
        must_record = False
        with outside():
            if (db := callback.db if callback else await _open_transaction(database)) is not None:
                wait_ms = None if self._wait_seconds == math.inf else round(self._wait_seconds * 1_000)
                async with turn:
                    must_record = await wait_for_turn(
                        db, db.schema if callback else schema, self._name, wait_ms
                    )
        while True:
            is_last = deadline - time.monotonic() <= DURATION_MAX_MS / 1_000
            try:
                lock = await self._calls.retrying(deadline, lambda: self._acquire(deadline))
                break
            except LockNotAcquiredError as error:
                if is_last or error.code != "LOCK_NOT_ACQUIRED":
                    raise
        if not lock.is_held():
            await lock._leave()
            raise lock._lost("not-applied")
        lock._start()
        try:
            if callback is None and database:
                await lock._holding.begin(database, ms_until(deadline))
            elif callback is not None and must_record:
                with outside():
                    async with turn:
                        await lock._holding.record(callback.db, callback.db.schema)
        except BaseException:
            await lock._leave()
            raise
        self._entered.append((caller, lock))
        return lock

    async def _acquire(self, deadline: float) -> Lock:
        owner = f"{re.sub(r'[^A-Za-z0-9.-]', '_', socket.gethostname())[:80]}:{os.getpid()}"
        sent_at = time.monotonic()
        held = await self._calls.call(
            "acquireLock", name=self._name, ttlMs=self._ttl_ms, waitTimeoutMs=ms_until(deadline), owner=owner
        )
        return Lock(self._calls, held, sent_at, self._fence.schema)

    async def _exit(self, caller: object, failure: type[BaseException] | None) -> None:
        # Fall back to the oldest entry, because a framework may enter a block in one thread or task, and
        # leave it in another.
        entry = next((entry for entry in self._entered[::-1] if entry[0] == caller), self._entered[0])
        self._entered.remove(entry)
        lock = entry[1]
        try:
            if lock._pid == os.getpid() and issubclass(failure or Exception, Exception):
                await lock._holding.keep_open_transactions()
        except StaleFenceError as error:  # even after another error, which the caller may catch, and commit
            raise lock._lost("unknown") from error
        finally:
            was_held = await lock._leave()
        if not was_held and failure is None:
            raise lock._lost("unknown")


class LockGuard(_Guard):
    def __enter__(self) -> Lock:
        return run_blocking(self._enter(threading.get_ident()))

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run_blocking(self._exit(threading.get_ident(), kind))

    def __call__[**P, T](self, work: Callable[P, T]) -> Callable[P, T]:
        check("lock", not inspect.iscoroutinefunction(work) or "an async function needs AsyncClient.lock")
        _refuse_generator(work)

        @wraps(work)
        def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                return cast(T, run_blocking(finish(work(*args, **kwargs), is_async=False)))

        return locked


class AsyncLockGuard(_Guard):
    async def __aenter__(self) -> Lock:
        return await self._enter(asyncio.current_task())

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._exit(asyncio.current_task(), kind)

    def __call__[**P, T](self, work: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        _refuse_generator(work)

        @wraps(work)
        async def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            async with self:
                return cast(T, await finish(work(*args, **kwargs), is_async=True))

        return locked


async def _open_transaction(database: FencedDatabase | Literal[False] | None) -> Database | None:
    db = await database.own_connection() if database else None
    return None if db is None or is_idle(db.driver_connection) else db


def _refuse_generator(work: object) -> None:
    is_lazy = inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work)
    check("lock", not is_lazy or "a generator would run after the release; use a with block inside it")

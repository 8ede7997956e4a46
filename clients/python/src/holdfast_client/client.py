"""The client of `holdfast serve`: distributed transactions, locks, leader election and ids."""

import re
import ssl
from collections.abc import Callable, Coroutine, Sequence
from functools import wraps
from typing import Any, Concatenate

from ._calls import DURATION_MAX_MS, Calls, DecodedId, Work
from ._checks import check, is_count, is_name, is_schema, is_token
from ._connections import Connections
from ._coroutines import run_blocking
from ._database import DEFAULT_SCHEMA
from ._fenced_databases import FencedDatabase
from ._locks import AsyncLockGuard, Fence, Lock, LockGuard
from ._starts import Retry, Step, Tcc

__all__ = ["AsyncClient", "Client", "DecodedId", "Lock", "Retry", "Step", "Tcc", "Work"]


class _BaseClient:
    _is_async = False

    def __init__(
        self,
        host: str | Sequence[str] = "127.0.0.1",
        port: int = 9090,
        *,
        token: str | None = None,
        ssl_context: ssl.SSLContext | None = None,
        timeout_ms: int = 10_000,
        fence: object = None,
        schema: str = DEFAULT_SCHEMA,
    ) -> None:
        hosts = list(host) if isinstance(host, Sequence) and not isinstance(host, str) else [host]
        check(
            "Client",
            bool(hosts) or "pass at least one host",
            *(is_name("host", one, 260) for one in hosts),
            is_count("port", port, 1, 65_535),
            token is None or is_token(token, 1),
            ssl_context is None
            or isinstance(ssl_context, ssl.SSLContext)
            or "ssl_context must be an SSLContext",
            is_schema("schema", schema),
            is_count("timeout_ms", timeout_ms, 1, DURATION_MAX_MS),
        )
        addresses = [_address_of(one, port) for one in hosts]
        self._calls = Calls(Connections(addresses, token, ssl_context, self._is_async), timeout_ms)
        self._fence = Fence(None, schema)
        self._fence = self._fence_of(fence)

    def _fence_of(self, given: object) -> Fence:
        if given is None:
            return self._fence
        return Fence(False if given is False else FencedDatabase(given, self._is_async), self._fence.schema)

    def close(self) -> None:
        """Closes the connections. Held locks are not released, but expire after their TTL."""
        self._calls.connections.close()


def _blocking[**P, T](
    logic: Callable[Concatenate[Calls, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[_BaseClient, P], T]:
    @wraps(logic)
    def method(self: _BaseClient, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run_blocking(logic(self._calls, *args, **kwargs))

    return method


def _awaitable[**P, T](
    logic: Callable[Concatenate[Calls, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[_BaseClient, P], Coroutine[Any, Any, T]]:
    @wraps(logic)
    async def method(self: _BaseClient, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await logic(self._calls, *args, **kwargs)

    return method


class Client(_BaseClient):
    """Connects at the first call, and again when needed. Safe to share between threads and across a fork.

    `host` can be a list of servers, each as `HOST` or `HOST:PORT`. The client uses one until it fails.

    `fence` is the database that locks protect: a pool or a connection of psycopg or asyncpg, an engine of
    SQLAlchemy, or Django's `connection`. It needs Holdfast's tables, in `schema`. Pass False if there is no
    such database. A lock needs one or the other, except inside `once`, a handler or a step.

    `run`, `result`, `lock` and `elect` retry while the server is unavailable, until their wait ends. Other
    calls make one attempt within `timeout_ms`. Without a reply they raise UnavailableError, with the outcome
    `unknown` if the request was sent.
    """

    health = _blocking(Calls.health)
    submit = _blocking(Calls.submit)
    run = _blocking(Calls.run)
    result = _blocking(Calls.result)
    cancel = _blocking(Calls.cancel)
    start_work = _blocking(Calls.start_work)
    read_work = _blocking(Calls.read_work)
    signal_saga = _blocking(Calls.signal_saga)
    next_ids = _blocking(Calls.next_ids)
    decode_id = _blocking(Calls.decode_id)

    def lock(
        self,
        name: str,
        *,
        ttl_ms: int | None = None,
        wait_timeout_ms: int | None = 30_000,
        fence: object = None,
    ) -> LockGuard:
        """Holds an exclusive lock during a `with` block or a decorated function. It is not reentrant.

        A thread renews the lock, even across a restart of the server. Raises LockNotAcquiredError after
        `wait_timeout_ms`. Nothing interrupts your code if the lock is lost, but once another holder has taken
        over, your writes through `fence` raise StaleFenceError. It defaults to that of the client. Leaving
        the block after a loss raises LockLostError, unless the block raised an error itself.
        """
        return LockGuard(self._calls, name, ttl_ms, wait_timeout_ms, self._fence_of(fence))

    def elect(self, name: str, *, ttl_ms: int | None = None, fence: object = None) -> LockGuard:
        """Like `lock`, but waits without a timeout. This process is the leader while the block runs.

        Stop working when `is_held()` becomes False. TypeScript's `defineLeader` joins the same election.
        """
        return self.lock(_election(name), ttl_ms=ttl_ms, wait_timeout_ms=None, fence=fence)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient(_BaseClient):
    """`Client` for asyncio. A task renews its locks, so do not block the event loop while you hold one."""

    _is_async = True

    health = _awaitable(Calls.health)
    submit = _awaitable(Calls.submit)
    run = _awaitable(Calls.run)
    result = _awaitable(Calls.result)
    cancel = _awaitable(Calls.cancel)
    start_work = _awaitable(Calls.start_work)
    read_work = _awaitable(Calls.read_work)
    signal_saga = _awaitable(Calls.signal_saga)
    next_ids = _awaitable(Calls.next_ids)
    decode_id = _awaitable(Calls.decode_id)

    def lock(
        self,
        name: str,
        *,
        ttl_ms: int | None = None,
        wait_timeout_ms: int | None = 30_000,
        fence: object = None,
    ) -> AsyncLockGuard:
        """Like `Client.lock`, for `async with` or an `async def`."""
        return AsyncLockGuard(self._calls, name, ttl_ms, wait_timeout_ms, self._fence_of(fence))

    def elect(self, name: str, *, ttl_ms: int | None = None, fence: object = None) -> AsyncLockGuard:
        """Like `Client.elect`, for `async with` or an `async def`."""
        return self.lock(_election(name), ttl_ms=ttl_ms, wait_timeout_ms=None, fence=fence)

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


def _address_of(text: str, default_port: int) -> tuple[str, int]:
    """Parses `HOST` or `HOST:PORT`. An IPv6 address needs brackets only if a port follows."""
    parts = re.fullmatch(r"(\[.+\]|[^:]+):([^:]*)", text)
    host, port = parts.groups() if parts else (text, str(default_port))
    is_valid = port.isdecimal() and 1 <= int(port) <= 65_535 and not re.search(r"[/,@\s]", host)
    check("Client", is_valid or "each host must be HOST or HOST:PORT")
    return host.strip("[]"), int(port)


def _election(name: str) -> str:
    check("elect", is_name("name", name, 190))
    return "election/" + name

"""The client of `holdfast serve --thrift PORT`: sagas, locks and ids."""

from __future__ import annotations

import json
import logging
import os
import re
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Literal

from ._checks import check, is_count, is_name
from ._connections import Connections
from ._json import encode_json
from .errors import HoldfastError

__all__ = ["Client", "Lock", "Saga"]

_log = logging.getLogger("holdfast")
_DURATION_MAX_MS = 3_600_000
_VALUE_LIMIT_BYTES = 1_048_576
# A safety margin. The client treats a lock as lost when only this fraction of its TTL remains.
_RESERVE = 0.1


@dataclass(frozen=True)
class Saga:
    """A completed saga has `output`. A failed, cancelled or stuck saga has `reason`."""

    id: str
    name: str
    state: Literal["running", "compensating", "stuck", "completed", "failed", "cancelled"]
    output: Any
    reason: str | None


class Client:
    """Connects at the first call, and again when needed. Safe to share between threads and across a fork.

    Each call makes one attempt, limited by `timeout_ms` plus its `wait_timeout_ms`. Without a reply it raises
    SERVER_UNAVAILABLE, with the outcome `unknown` if the request was sent, and closes that connection.
    """

    def __init__(
        self,
        host: str,
        port: int,
        *,
        token: str | None = None,
        ssl_context: ssl.SSLContext | None = None,
        timeout_ms: int = 10_000,
    ) -> None:
        check(
            "Client",
            is_name("host", host, 253),
            is_count("port", port, 1, 65_535),
            token is None or is_name("token", token, 1_000),
            ssl_context is None
            or isinstance(ssl_context, ssl.SSLContext)
            or "ssl_context must be an SSLContext",
            is_count("timeout_ms", timeout_ms, 1, _DURATION_MAX_MS),
        )
        self._connections = Connections(host, port, token, ssl_context)
        self._timeout_ms = timeout_ms

    def health(self) -> bool:
        """Returns whether the server can use its store and its lock engine."""
        return bool(self._call("health"))

    def start_saga(self, name: str, input: object = None, *, id: str) -> None:
        """Starts a saga.

        Repeating the call with the same `id` does not start a second saga. Raises SAGA_ID_TAKEN if the id was
        already used with a different saga name or input.
        """
        check("start_saga", is_name("name", name, 150), is_name("id", id, 380))
        self._call("startSaga", name=name, id=id, inputJson=encode_json("input", input, _VALUE_LIMIT_BYTES))

    def read_saga(self, id: str, *, wait_timeout_ms: int = 0) -> Saga:
        """Returns the state of a saga.

        First waits up to `wait_timeout_ms` for the saga to end or become stuck. Raises SAGA_NOT_FOUND if the
        saga does not exist.
        """
        check(
            "read_saga",
            is_name("id", id, 500),
            is_count("wait_timeout_ms", wait_timeout_ms, 0, _DURATION_MAX_MS),
        )
        saga = self._call("readSaga", id=id, waitTimeoutMs=wait_timeout_ms)
        return Saga(saga.id, saga.name, saga.state, json.loads(saga.outputJson or "null"), saga.reason)

    def signal_saga(
        self, id: str, name: str, payload: object = None, *, signal_id: str | None = None
    ) -> bool:
        """Sends a signal to a saga.

        A repeated call with the same `signal_id` has no further effect. Returns False if the saga has ended.
        Raises SAGA_NOT_FOUND if the saga does not exist.
        """
        check(
            "signal_saga",
            is_name("id", id, 500),
            is_name("name", name, 600),
            signal_id is None or is_name("signal_id", signal_id, 400),
        )
        text = encode_json("payload", payload, _VALUE_LIMIT_BYTES)
        return bool(self._call("signalSaga", id=id, name=name, signalId=signal_id, payloadJson=text))

    def acquire(self, name: str, *, ttl_ms: int = 10_000, wait_timeout_ms: int = 30_000) -> Lock:
        """Acquires an exclusive lock that you renew and release yourself. Raises LOCK_NOT_ACQUIRED."""
        check(
            "acquire",
            is_name("name", name),
            is_count("ttl_ms", ttl_ms, 1, _DURATION_MAX_MS),
            is_count("wait_timeout_ms", wait_timeout_ms, 0, _DURATION_MAX_MS),
        )
        host = re.sub(r"[^A-Za-z0-9.-]", "_", socket.gethostname())[:80]
        sent_at = time.monotonic()
        held = self._call(
            "acquireLock",
            name=name,
            ttlMs=ttl_ms,
            waitTimeoutMs=wait_timeout_ms,
            owner=f"{host}:{os.getpid()}",
        )
        return Lock(self._connections, held, sent_at, self._timeout_ms)

    @contextmanager
    def lock(self, name: str, *, ttl_ms: int = 10_000, wait_timeout_ms: int = 30_000) -> Iterator[Lock]:
        """Holds the lock during the block. A thread renews it, also across a restart of the server.

        Nothing interrupts the block if the lock is lost, so guard writes with `check_fence`. Leaving the
        block then raises LOCK_LOST with the outcome `unknown`, unless the block raised an error itself.
        """
        lock = self.acquire(name, ttl_ms=ttl_ms, wait_timeout_ms=wait_timeout_ms)
        try:
            if not lock.is_held():
                raise lock._lost()
            threading.Thread(target=lock._keep_alive, name="holdfast-lock", daemon=True).start()
            yield lock
        finally:
            was_held = lock._leave()
        if not was_held:
            raise lock._lost("unknown")

    def next_ids(self, count: int) -> list[int]:
        """Returns unique ids from 0 to 2^64 - 1."""
        check("next_ids", is_count("count", count, 1, 10_000))
        return [id % 2**64 for id in self._call("nextIds", count=count)]

    def close(self) -> None:
        """Closes the connections. Held locks are not released, but expire after their TTL."""
        self._connections.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _call(self, method: str, **arguments: Any) -> Any:
        return self._connections.call(
            method, self._timeout_ms + arguments.get("waitTimeoutMs", 0), **arguments
        )


class Lock:
    """An exclusive lock. Pass `name`, `token` and `holder` to `check_fence`. Thread-safe."""

    def __init__(self, connections: Connections, held: Any, sent_at: float, timeout_ms: int) -> None:
        self.name: str = held.name
        self.token: int = held.token
        self.holder: str = held.holder
        self._connections = connections
        self._held = held
        self._timeout_ms = timeout_ms
        self._ttl_seconds: float = held.ttlMs / 1_000
        self._valid_until: float = sent_at + held.validMs / 1_000
        self._ended = threading.Event()
        self._released_in_time: bool | None = None
        self._pid = os.getpid()

    def is_held(self) -> bool:
        """Checks the lease against the local clock. Once the result is False, it stays False."""
        if time.monotonic() >= self._valid_until - self._ttl_seconds * _RESERVE:
            self._ended.set()
        return not self._ended.is_set()

    def renew(self) -> None:
        """Renews the lock for another `ttl_ms`. Raises LOCK_LOST if the lock is no longer held."""
        self._renew(self._timeout_ms)

    def release(self) -> bool:
        """Releases the lock. Returns False if the lock was already lost or released."""
        was_held = self.is_held()
        self._ended.set()
        if self._released_in_time is None:
            self._released_in_time = was_held
        was_there = bool(self._connections.call("releaseLock", self._timeout_ms, held=self._held))
        if was_held:
            self._released_in_time = was_there
        return was_held and was_there

    def _renew(self, timeout_ms: float) -> None:
        if not self.is_held():
            raise self._lost()
        sent_at = time.monotonic()
        try:
            valid_ms = self._connections.call("renewLock", timeout_ms, held=self._held)
        except HoldfastError as error:
            if error.code == "LOCK_LOST":
                self._ended.set()
            raise
        if not self.is_held():
            raise self._lost()
        self._valid_until = max(self._valid_until, sent_at + valid_ms / 1_000)

    def _keep_alive(self) -> None:
        """Renews the lock whenever a third of its TTL has passed.

        Retries a failed renewal until the lock is released or lost.
        """
        ttl = self._ttl_seconds
        pause = min(ttl / 20, 1)
        is_failing = False
        while not self._ended.wait(max(pause, self._valid_until - ttl * 2 / 3 - time.monotonic())):
            try:
                # Use a short timeout, so that a hanging connection leaves time to retry on a new connection.
                self._renew(min(self._timeout_ms, ttl * 1_000 / 3))
                is_failing = False
            except HoldfastError as error:
                if self._released_in_time is None and (not is_failing or error.code == "LOCK_LOST"):
                    _log.warning("could not renew lock %r: %s", self.name, error)
                is_failing = True

    def _leave(self) -> bool:
        """Releases the lock at the end of a block. Returns whether it was held until its release."""
        if self._pid != os.getpid():
            return True  # a forked child must not release the lock of its parent
        try:
            self.release()
        except HoldfastError as error:
            _log.warning("could not release lock %r; it expires by itself: %s", self.name, error)
        return bool(self._released_in_time)

    def _lost(self, outcome: Literal["not-applied", "unknown"] = "not-applied") -> HoldfastError:
        message = f'lock "{self.name}" (token {self.token}) is no longer held'
        return HoldfastError("LOCK_LOST", message, outcome=outcome)

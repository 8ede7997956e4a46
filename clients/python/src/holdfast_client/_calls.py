"""The calls of `Client` and `AsyncClient`, except for locks."""

import json
import logging
import math
import random
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple
from uuid import UUID

from ._checks import TEN_YEARS_MS, as_text, check, is_count, is_name
from ._connections import Connections
from ._coroutines import sleep
from ._json import encode_payload, payload_invalid
from ._start_ids import DECLARED
from ._starts import INPUT_LIMIT_BYTES, Step, Tcc, declare, starts_work
from ._tracing import trace_of_start
from ._types import Payload
from .errors import UnavailableError, WorkFailedError, WorkPendingError, WorkStuckError

DURATION_MAX_MS = 3_600_000
_WAIT_MS = 20_000
_BASE62 = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_PREFIX = "[A-Za-z][A-Za-z0-9]{0,15}"
_log = logging.getLogger("holdfast")


@dataclass(frozen=True)
class Work:
    """A job or a saga. Completed work has `output`. Failed, cancelled or stuck work has `message`.
    So does work that waits for a step that its service does not have.

    If a step caused the saga to fail, `step` is its name. A refusal also has `reason` and `details`.
    `progress` is the latest value that the work has reported, or None.
    """

    id: str
    name: str
    state: Literal[
        "scheduled", "queued", "running", "retrying", "waiting",
        "compensating", "stuck", "completed", "failed", "cancelled",
    ]  # fmt: skip
    output: Any
    message: str | None
    step: str | None
    reason: str | None
    details: dict[str, Any]
    progress: Any = None


class DecodedId(NamedTuple):
    number: int
    """The id as an unsigned 64-bit integer. It may not fit a `bigint` column."""
    instance: int
    sequence: int


class Calls:
    def __init__(self, connections: Connections, timeout_ms: int) -> None:
        self.connections = connections
        self.timeout_ms = timeout_ms

    async def health(self) -> bool:
        """Returns whether the server can use its store and its lock engine."""
        return bool(await self.call("health"))

    @starts_work
    async def submit(
        self,
        steps: Sequence[Step | Tcc],
        *,
        id: str | UUID,
        total_timeout_ms: int | None = None,
        publish_to: str | None = None,
    ) -> None:
        """Starts a distributed transaction. Its steps run in order, and are compensated if one fails.

        Repeating it with the same `id` is harmless. Raises WorkIdTakenError if the id was used with
        different steps. The options are those of `holdfast_client.submit`, which you can use instead to
        commit the start atomically with your own writes.
        """
        await self.start_work(DECLARED, declare(steps, publish_to), id=id, total_timeout_ms=total_timeout_ms)

    @starts_work
    async def run(
        self,
        steps: Sequence[Step | Tcc],
        *,
        id: str | UUID,
        total_timeout_ms: int | None = None,
        publish_to: str | None = None,
        wait_timeout_ms: int = _WAIT_MS,
    ) -> list[Any]:
        """Calls `submit` and `result`, with retries, and returns the result of each step."""
        check("run", is_count("wait_timeout_ms", wait_timeout_ms, 0, DURATION_MAX_MS))
        deadline = time.monotonic() + wait_timeout_ms / 1_000
        await self.retrying(
            deadline,
            lambda: self.submit(steps, id=id, total_timeout_ms=total_timeout_ms, publish_to=publish_to),
        )
        results: list[Any] = await self.result(id, wait_timeout_ms=ms_until(deadline))
        return results

    async def result(self, id: str | UUID, *, wait_timeout_ms: int = _WAIT_MS) -> Any:
        """Waits for a job or a saga to end, and returns its output.

        Raises WorkFailedError if the work failed or was cancelled (after its compensations have run),
        WorkStuckError, or WorkNotFoundError. Raises WorkPendingError if no result arrives within
        `wait_timeout_ms`; the work continues.
        """
        check("result", is_count("wait_timeout_ms", wait_timeout_ms, 0, DURATION_MAX_MS))
        deadline = time.monotonic() + wait_timeout_ms / 1_000
        late = f'work "{id}" has not finished within {wait_timeout_ms} ms'
        pending = WorkPendingError(late, outcome="unknown")
        while True:
            try:
                work = await self.retrying(
                    deadline, lambda: self.read_work(id, wait_timeout_ms=ms_until(deadline))
                )
            except UnavailableError as error:
                raise pending from error
            if work.state == "completed":
                return work.output
            if work.state == "stuck":
                raise WorkStuckError(f'work "{id}" is stuck: {work.message}', outcome="unknown")
            if work.state in ("failed", "cancelled"):
                failure = WorkFailedError(
                    work.message or "", code=f"WORK_{work.state.upper()}", details=work.details
                )
                failure.step, failure.reason = work.step, work.reason
                raise failure
            if work.message is not None:
                pending = WorkPendingError(f"{late}: {work.message}", outcome="unknown")
            if ms_until(deadline) == 0:
                raise pending
            await self._pause(0.25, deadline)  # an overloaded server responds without waiting

    @starts_work
    async def start_work(
        self,
        name: str,
        input: Payload = None,
        *,
        id: str | UUID | None = None,
        total_timeout_ms: int | None = None,
    ) -> str:
        """Starts a job or a saga that a TypeScript process offers with `serveThrift`, and returns its id.

        The call is idempotent by `id`. Omit `id` if and only if the work has `debounce`.
        """
        id = None if id is None else as_text(id)
        check(
            "start_work",
            is_name("name", name, 150),
            id is None or is_name("id", id, 380),
            total_timeout_ms is None or is_count("total_timeout_ms", total_timeout_ms, 1, TEN_YEARS_MS),
        )
        text = encode_payload("input", input, INPUT_LIMIT_BYTES)
        trace = trace_of_start(name)
        return str(
            await self.call(
                "startWork",
                name=name,
                id=id,
                inputJson=text,
                totalTimeoutMs=total_timeout_ms,
                traceJson=trace,
            )
        )

    async def read_work(self, id: str | UUID, *, wait_timeout_ms: int = 0) -> Work:
        """Returns the state of a job or a saga. Waits up to `wait_timeout_ms` for it to end or be stuck."""
        id = as_text(id)
        check(
            "read_work",
            is_name("id", id, 500),
            is_count("wait_timeout_ms", wait_timeout_ms, 0, DURATION_MAX_MS),
        )
        work = await self.call("readWork", id=id, waitTimeoutMs=wait_timeout_ms)
        output, details = json.loads(work.outputJson or "null"), json.loads(work.detailsJson or "{}")
        progress = json.loads(work.progressJson or "null")
        return Work(
            work.id, work.name, work.state, output, work.message, work.step, work.reason, details, progress
        )

    async def signal_saga(
        self, id: str | UUID, name: str, payload: Payload = None, *, signal_id: str | UUID | None = None
    ) -> bool:
        """Sends a signal, at most once for each `signal_id`. Returns False if it is too late."""
        id, signal_id = as_text(id), None if signal_id is None else as_text(signal_id)
        check(
            "signal_saga",
            is_name("id", id, 500),
            is_name("name", name, 600),
            signal_id is None or is_name("signal_id", signal_id, 400),
        )
        text = encode_payload("payload", payload, INPUT_LIMIT_BYTES)
        return bool(await self.call("signalSaga", id=id, name=name, signalId=signal_id, payloadJson=text))

    async def cancel(self, id: str | UUID) -> bool:
        """Cancels a transaction, a job or a saga. Returns False if it is too late.

        Call `result` to wait for the final outcome. Raises WorkNotFoundError.
        """
        id = as_text(id)
        check("cancel", is_name("id", id, 500))
        return bool(await self.call("cancelWork", id=id))

    async def next_ids(self, count: int, *, prefix: str | None = None) -> list[str]:
        """Returns unique ids as 11 characters of base62, or as `PREFIX_…` like `defineIdType`."""
        check("next_ids", is_count("count", count, 1, 10_000), _is_prefix(prefix))
        return [
            (f"{prefix}_" if prefix else "")
            + "".join(_BASE62[id % 2**64 // 62**n % 62] for n in range(10, -1, -1))
            for id in await self.call("nextIds", count=count)
        ]

    async def decode_id(self, id: str, *, prefix: str | None = None) -> DecodedId:
        """Reverses `next_ids`. Raises InvalidArgumentError for invalid text or a different prefix."""
        check("decode_id", _is_prefix(prefix))
        start = f"{prefix}_" if prefix else ""
        is_id = isinstance(id, str) and re.fullmatch(start + "[0-9A-Za-z]{11}", id)
        number = sum(_BASE62.index(digit) * 62**n for n, digit in enumerate(id[:-12:-1])) if is_id else 2**64
        if number >= 2**64:
            raise payload_invalid("id", "$", f"must be {start and start + ' and '}a 64-bit number in base62")
        parts = await self.call("decodeId", id=number - 2**64 if number >= 2**63 else number)
        return DecodedId(number, parts.instance, parts.sequence)

    async def call(self, method: str, **arguments: Any) -> Any:
        return await self.connections.call(
            method, self.timeout_ms + arguments.get("waitTimeoutMs", 0), **arguments
        )

    async def retrying[T](self, deadline: float, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeats `attempt` while the server is unavailable and time is left."""
        pause, is_unknown, is_logged = 0.05, False, False
        while True:
            try:
                return await attempt()
            except UnavailableError as error:
                is_unknown = is_unknown or error.outcome == "unknown"
                if ms_until(deadline) == 0:
                    error.outcome = "unknown" if is_unknown else error.outcome
                    raise
                if not is_logged:
                    _log.warning("could not use the server; retrying: %s", error)
                is_logged = True
            await self._pause(pause, deadline)
            pause = min(pause * 2, 1)

    async def _pause(self, seconds: float, deadline: float) -> None:
        await sleep(
            min(random.uniform(seconds / 2, seconds), ms_until(deadline) / 1_000), self.connections.is_async
        )


def ms_until(deadline: float) -> int:
    """Returns the time left until the deadline, capped at the longest wait that the server accepts."""
    return max(0, math.floor(min((deadline - time.monotonic()) * 1_000, DURATION_MAX_MS)))


def _is_prefix(prefix: object) -> bool | str:
    is_valid = prefix is None or (isinstance(prefix, str) and re.fullmatch(_PREFIX, prefix) is not None)
    return is_valid or "prefix must be a letter and at most 15 more letters or digits"

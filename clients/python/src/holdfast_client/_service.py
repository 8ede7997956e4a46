"""The steps and event handlers of a service, independent of the transport that calls them."""

from __future__ import annotations

import hmac
import inspect
import json
import logging
import random
import re
import time
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from typing import Any, Generic, TypeVar

from ._barrier import Barrier, StepCall, StepContext, StepOutcome
from ._checks import TEN_YEARS_MS, check, is_count, is_name
from ._connect import database_of
from ._coroutines import enter, settle, sleep
from ._database import Database
from ._driver_errors import code_of, is_retriable, store_error
from ._inbox import Event, handle, prune_handled
from ._migrate import begin_write
from .errors import (
    HoldfastError,
    InvalidEventError,
    StepOrderError,
    StepRefusedError,
    TransactionConflictError,
    TransactionStateError,
    UnauthorizedError,
    UnavailableError,
    error_of,
)

Db = TypeVar("Db")
R = TypeVar("R")
T = TypeVar("T")

Phase = Callable[[Db, Any, StepContext], R]
"""A phase of a step: `(db, input, context)`."""

_log = logging.getLogger("holdfast")
_ATTEMPTS = 10
_PRUNE_SECONDS = 600


class _Action(Generic[Db, R]):
    def __init__(self, phases: dict[str, Any], forward: str, is_async: bool) -> None:
        self._phases = phases
        self._forward = forward
        self._is_async = is_async

    def __call__(self, db: Db, input: Any, context: StepContext) -> R:
        """Calls the decorated function directly, without a transaction or a barrier."""
        work: Phase[Db, R] = self._phases[self._forward]
        return work(db, input, context)

    def _add(self, phase: str, work: Phase[Db, R]) -> Phase[Db, R]:
        check(phase, phase not in self._phases or "the phase is already defined", _fits(work, self._is_async))
        self._phases[phase] = work
        return work


class StepAction(_Action[Db, R]):
    def compensate(self, work: Phase[Db, R]) -> Phase[Db, R]:
        """Decorates the compensation. It runs only if the step has committed, and blocks a late step."""
        return self._add("compensate", work)


class TccAction(_Action[Db, R]):
    def confirm(self, work: Phase[Db, R]) -> Phase[Db, R]:
        """Decorates the function that makes the reservation final, after all steps have succeeded."""
        return self._add("confirm", work)

    def cancel(self, work: Phase[Db, R]) -> Phase[Db, R]:
        """Decorates the function that releases the reservation. It runs only if the try has committed."""
        return self._add("cancel", work)


class BaseService(Generic[Db, R]):
    """`Db` is the type of the connection, and `R` the return type of the decorated functions."""

    _is_async = False

    def __init__(
        self,
        name: str,
        connect: Callable[[], Any],
        token: str | None,
        schema: str,
        retention_ms: int,
    ) -> None:
        check(
            "Service",
            is_name("name", name, 150),
            callable(connect) or "connect must be a function",
            token is None or 16 <= len(token) <= 1_000 or "token must have 16 to 1000 characters",
            is_name("schema", schema, 63),
            is_count("retention_ms", retention_ms, 1_000, TEN_YEARS_MS),
        )
        self.name = name
        self._connect = connect
        self._token = token
        self._schema = schema
        self._retention_ms = retention_ms
        self._actions: dict[str, dict[str, Any]] = {}
        self._handlers: dict[str, dict[str, Any]] = {}
        self._prune_at = 0.0

    def step(self, action: str) -> Callable[[Phase[Db, R]], StepAction[Db, R]]:
        """Decorates a step `(db, input, context)`. Its writes commit at most once for each saga.

        Return a JSON value, or raise StepRefusedError. After any other error, the saga retries.
        """
        return lambda work: StepAction(self._define(action, "do", work), "do", self._is_async)

    def tcc(self, action: str) -> Callable[[Phase[Db, R]], TccAction[Db, R]]:
        """Decorates the try of a try-confirm-cancel step. Define its `confirm` and `cancel` too."""
        return lambda work: TccAction(self._define(action, "try", work), "try", self._is_async)

    def on(self, topic: str, type: str) -> Callable[[Callable[[Db, Event], R]], Callable[[Db, Event], R]]:
        """Decorates an event handler `(db, event)`. Its writes commit once for each event.

        Events of the topic's other types are skipped. After an error, the event is retried.
        """
        check("Service.on", is_name("topic", topic, 160), is_name("type", type))

        def add(work: Callable[[Db, Event], R]) -> Callable[[Db, Event], R]:
            is_new = type not in self._handlers.get(topic, {})
            check("Service.on", is_new or "the event already has a handler", _fits(work, self._is_async))
            self._handlers.setdefault(topic, {})[type] = work
            return work

        return add

    def _define(self, action: str, phase: str, work: Phase[Db, R]) -> dict[str, Any]:
        is_word = isinstance(action, str) and re.fullmatch(r"[\w-]{1,80}", action, re.ASCII) is not None
        check(
            "Service",
            is_word or 'an action must have 1 to 80 letters, digits, "_" or "-"',
            action not in self._actions or f'the action "{action}" is already defined',
            _fits(work, self._is_async),
        )
        self._actions[action] = {phase: work}
        return self._actions[action]

    def _authenticate(self, token: object) -> None:
        presented = token.encode(errors="replace") if isinstance(token, str) else b""
        if self._token is not None and not hmac.compare_digest(presented, self._token.encode()):
            raise UnauthorizedError("the token is missing or wrong")

    async def _run_step(self, action: str, call: StepCall, input: Any) -> StepOutcome:
        phases = self._actions.get(action, {})
        if ("do" if call.phase in ("do", "compensate") else "try") not in phases:
            raise invalid_call("the service does not have this action, or not as this kind of step")
        if "try" in phases and len(phases) < 3:
            raise invalid_call("the action needs both confirm and cancel")
        # Without a compensation, the barrier must still block a step that has not committed yet.
        work = phases.get(call.phase, _without_compensation)

        async def run(db: Database, given: Any) -> StepOutcome | StepRefusedError:
            barrier = Barrier(db, self._schema, self.name, self._retention_ms)
            return await barrier.run(call, lambda context: work(given(), input, context))

        answer = await self._transaction(run)
        await self._prune_if_due()
        if isinstance(answer, StepRefusedError):
            raise answer
        return answer

    async def _handle_event(self, event: Event) -> bool:
        if event.topic not in self._handlers:
            raise LookupError(f'the service "{self.name}" has no handler for the topic "{event.topic}"')
        work = self._handlers[event.topic].get(event.type)
        if work is None:
            return False
        is_new = await self._transaction(
            lambda db, given: handle(
                db,
                event,
                lambda _: work(given(), event),
                consumer=self.name,
                retention_ms=self._retention_ms,
                schema=self._schema,
            )
        )
        await self._prune_if_due()
        return is_new

    async def _transaction(self, work: Callable[[Database, Callable[[], Any]], Coroutine[Any, Any, T]]) -> T:
        """Runs `work(db, given)` on a connection from `connect`. `given()` returns it for the application."""
        attempt = 0
        while True:
            attempt += 1
            lease = _Lease()
            try:
                async with AsyncExitStack() as stack:
                    db = await lease.obtain(stack, self._connect, self._is_async)
                    async with db.transaction():
                        await begin_write(db, "Service", self._schema)
                        return await work(db, lease.hand_over)
            except Exception as error:
                # A pool can hand out a connection that has died. The pool has now discarded it.
                was_dead = lease.state == "obtained" and code_of(error) == "STORE_UNAVAILABLE"
                if attempt == _ATTEMPTS or not (was_dead or is_retriable(error)):
                    raise
            if not was_dead:
                await sleep(random.uniform(0, min(0.5, 0.005 * 2**attempt)), self._is_async)

    async def _prune_if_due(self) -> None:
        """Deletes a batch of old records after a call, so that the service needs no periodic job."""
        if time.monotonic() < self._prune_at:
            return
        self._prune_at = time.monotonic() + _PRUNE_SECONDS
        try:
            if await self._transaction(lambda db, _: prune_handled(db, schema=self._schema)) >= 1_000:
                self._prune_at = 0.0
        except Exception:
            _log.warning("could not delete old records", exc_info=True)


class _Lease:
    """The connection of one attempt."""

    state = "none"
    _given: Any = None

    async def obtain(self, stack: AsyncExitStack, connect: Callable[[], Any], is_async: bool) -> Database:
        """Treats any failure to connect as an outage, whatever the class of the error."""
        try:
            manager = connect()
            if is_async and not hasattr(manager, "__aenter__"):
                manager = await settle(manager)
            fits = hasattr(manager, "__aenter__" if is_async else "__enter__")
            check("Service", fits or f"connect must return a{'n async' if is_async else ''} context manager")
            self._given = await enter(stack, manager, is_async)
            db = database_of(self._given, is_async)
            stack.callback(db.release)
            if db.has_begun():
                raise TransactionStateError("connect must return a connection without an open transaction")
            await db.open()
        except HoldfastError:
            raise
        except Exception as error:
            raise store_error("STORE_UNAVAILABLE") from error
        self.state = "obtained"
        return db

    def hand_over(self) -> Any:
        self.state = "in use"
        return self._given


def for_caller(error: Exception) -> HoldfastError:
    """Returns the error to report. It never reveals the message of an unexpected error, but logs that."""
    if isinstance(error, (StepRefusedError, StepOrderError, InvalidEventError)):
        return error
    code = code_of(error)
    if code == "STEP_INVALID" and isinstance(error, HoldfastError):
        return error
    # The caller retries forever after this answer, so use it only for temporary errors.
    if isinstance(error, UnavailableError) or code in (
        *UnavailableError.codes,
        *TransactionConflictError.codes,
    ):
        _log.warning("a call found its database busy or unavailable, and will be retried", exc_info=error)
        return UnavailableError("the database is busy or unavailable", code="STEP_BUSY", outcome="unknown")
    _log.error("a step or an event handler failed", exc_info=error)
    return error_of("STEP_FAILED", "the call failed; the log of the service has the cause", "unknown")


def invalid_call(message: str) -> HoldfastError:
    return error_of("STEP_INVALID", message)


def read_call(saga: Any, step: Any, phase: Any, epoch: Any, applied: bool) -> StepCall:
    try:
        return StepCall(saga, step, phase, epoch, applied=applied)
    except HoldfastError as error:
        raise invalid_call(error.message) from error


def read_json(text: Any) -> Any:
    try:
        return json.loads(text.decode() if isinstance(text, bytes) else text, parse_constant=int)
    except (ValueError, TypeError, RecursionError) as error:  # `int` rejects NaN and Infinity
        raise invalid_call("the input is not valid JSON") from error


def _without_compensation(*_: object) -> None:
    raise invalid_call("the step has committed, but its action has no compensation")


def _fits(work: object, is_async: bool) -> bool | str:
    if not is_async and inspect.iscoroutinefunction(work):
        return "an async function needs holdfast_client.aio.Service"
    return callable(work) or "decorate a function"

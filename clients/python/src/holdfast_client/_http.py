"""Serves a `Service` over HTTP: `POST …/steps/ACTION` and `POST …/events`."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, MutableMapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, suppress
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import unquote

from ._barrier import StepCall, StepOutcome
from ._coroutines import blocking_block, run_blocking
from ._database import DEFAULT_SCHEMA
from ._inbox import Event
from ._json import write_json
from ._outcomes import Evidence
from ._service import BaseService, Token, invalid_call, read_call, read_json, step_span
from ._tracing import read_trace
from .errors import HoldfastError, StepRefusedError, UnauthorizedError

ROUTE = r"(?:steps/(?P<action>[\w-]+)|events)$"
RETENTION_MS = 30 * 86_400_000
IDLE_TIMEOUT_MS = 60_000
_LIMIT_BYTES = 2_000_000
_STATUSES = {
    "STEP_INVALID": 400,
    "MESSAGE_INVALID": 400,
    "UNAUTHORIZED": 401,
    "HANDLER_MISSING": 404,
    "STEP_REFUSED": 409,
    **dict.fromkeys(["STEP_COMPENSATED", "STEP_CONFIRMED", "STEP_NOT_TRIED"], 410),
    "STALE_EPOCH": 412,
    "STEP_BUSY": 503,
}


class Response(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes


class _HttpService[Db, R](BaseService[Db, R]):
    async def asgi(
        self,
        scope: Mapping[str, Any],
        receive: Callable[[], Awaitable[Mapping[str, Any]]],
        send: Callable[[MutableMapping[str, Any]], Awaitable[None]],
    ) -> None:
        """An ASGI application: `app.mount("/holdfast", service.asgi)`."""
        if scope["type"] != "http":
            return
        body, has_more = bytearray(), True
        while has_more and len(body) <= _LIMIT_BYTES:
            message = await receive()
            if message["type"] != "http.request":
                return
            body += message.get("body", b"")
            has_more = message.get("more_body", False)
        headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
        answering = self._respond(scope["method"], scope["path"], headers.get, bytes(body))
        response = await (answering if self._is_async else asyncio.to_thread(run_blocking, answering))
        encoded = [(name.encode(), value.encode()) for name, value in response.headers.items()]
        await send({"type": "http.response.start", "status": response.status, "headers": encoded})
        await send({"type": "http.response.body", "body": response.body})

    async def _respond(
        self, method: str, path: str, header: Callable[[str], str | None], body: bytes
    ) -> Response:
        try:
            self._authenticate((header("authorization") or "").removeprefix("Bearer "))
        except UnauthorizedError as error:
            return _failure(error)
        route = re.search("(?:^|/)" + ROUTE, path)
        if route is None:
            return _failure(invalid_call("the path must end with /steps/ACTION or /events"), 404)
        if method != "POST":
            return _failure(invalid_call("the method must be POST"), 405)
        if len(body) > _LIMIT_BYTES:
            return _failure(invalid_call(f"the body has more than {_LIMIT_BYTES} bytes"), 413)
        # This prevents CSRF: a browser sends this content type to another site only after a CORS preflight.
        if not (header("content-type") or "").startswith("application/json"):
            return _failure(invalid_call("the content type must be application/json"), 415)
        evidence = Evidence()
        try:
            value = read_json(_complete(body, header))
            with self._serving():
                if route["action"] is None:
                    await self._handle_event(_event_of(value), evidence)
                    return _response(200, {"handled": True})
                call = _call_of(header)
                with step_span(route["action"], call, read_trace(header)):
                    outcome = await self._run_step(route["action"], call, value, evidence)
            repeated = {} if outcome.kind == "done" else {"holdfast-repeated": "true"}
            return _response(200, {"result": outcome.result}, repeated)
        except Exception as error:
            return _failure(self._outcomes.for_caller(error, evidence))


class Service[Db](_HttpService[Db, object]):
    """The steps and event handlers that `holdfast serve` and sagas call. Thread-safe.

    `connect()` returns a context manager with the connection for one call, as `pool.connection` and a
    `sessionmaker` do. Each call runs in one transaction, which Holdfast commits. Callers must send
    `token`, which can be a list of valid tokens while you rotate them. None is rejected, because a missing
    secret must not open the service: pass `UNAUTHENTICATED` to accept calls from anyone who can reach the
    port.

    The service remembers calls for `retention_ms`, which must outlast the longest saga. Keep `name` stable,
    because it identifies these records. PostgreSQL ends a transaction that sends no statement for
    `idle_timeout_ms`, so that a frozen process cannot keep its locks. With only external steps, `connect` can
    be None.

    `db` is a proxy that works with `isinstance` and `sqlalchemy.inspect`. A few psycopg2 functions, such as
    `as_string`, do not accept it, so pass them a cursor instead.

    Errors that use up an attempt go to the `holdfast` logger, rather than to the caller. The log entry names
    the event, or the step and its transaction, and lists each error in an exception group. Its `exc_info` is
    a copy of the error that keeps the class names, frames and causes, so that Sentry can group it. The copy
    leaves out SQL values, secrets in URLs, and local variables.
    """

    def __init__(
        self,
        name: str,
        connect: Callable[[], AbstractContextManager[Db]] | None,
        *,
        token: Token,
        schema: str = DEFAULT_SCHEMA,
        retention_ms: int = RETENTION_MS,
        idle_timeout_ms: int = IDLE_TIMEOUT_MS,
    ) -> None:
        super().__init__(name, connect, token, schema, retention_ms, idle_timeout_ms)

    def transaction(self) -> AbstractContextManager[Db]:
        """Use it in place of `pool.connection()` in code that both your clients and your steps call.

        In a step, a handler, `once` or another such block, it yields that transaction's connection, and opens
        a savepoint. Elsewhere, it takes a connection from `connect`, and commits at the end of the block.
        Either way, an error rolls the block back, and the block itself must not commit.

        A thread joins only if it has the step's context: start it with `contextvars.copy_context().run`.
        """
        return blocking_block(self._block())

    def run_step(self, action: str, call: StepCall, input: Any = None) -> StepOutcome:
        """Runs one call as if a saga had sent it. Raises StepRefusedError or StepOrderError."""
        return run_blocking(self._run_directly(action, call, input))

    def handle_event(self, event: Event) -> bool:
        """Runs the handler. Returns False for a duplicate or an ignored type. Raises HandlerMissingError."""
        return run_blocking(self._handle_event(event, Evidence()))

    def wsgi(self, environ: Mapping[str, Any], start_response: Callable[..., object]) -> Iterable[bytes]:
        """A WSGI application. In Flask, mount it with werkzeug's `DispatcherMiddleware`."""

        def header(name: str) -> str | None:
            key = name.upper().replace("-", "_")
            return environ.get(key if key.startswith("CONTENT_") else f"HTTP_{key}")

        body = _read(environ["wsgi.input"], min(_length_of(header) or 0, _LIMIT_BYTES + 1))
        response = run_blocking(self._respond(environ["REQUEST_METHOD"], environ["PATH_INFO"], header, body))
        start_response(f"{response.status} {HTTPStatus(response.status).phrase}", [*response.headers.items()])
        return [response.body]


class AsyncService[Db](_HttpService[Db, Awaitable[object]]):
    """Like the synchronous `Service`, for `async_sessionmaker`, psycopg's async pool and asyncpg's pool."""

    _is_async = True

    def __init__(
        self,
        name: str,
        connect: Callable[[], AbstractAsyncContextManager[Db]] | None,
        *,
        token: Token,
        schema: str = DEFAULT_SCHEMA,
        retention_ms: int = RETENTION_MS,
        idle_timeout_ms: int = IDLE_TIMEOUT_MS,
    ) -> None:
        super().__init__(name, connect, token, schema, retention_ms, idle_timeout_ms)

    def transaction(self) -> AbstractAsyncContextManager[Db]:
        """Like that of the synchronous `Service`, for `async with`."""
        return self._block()

    async def run_step(self, action: str, call: StepCall, input: Any = None) -> StepOutcome:
        """Runs one call as if a saga had sent it. Raises StepRefusedError or StepOrderError."""
        return await self._run_directly(action, call, input)

    async def handle_event(self, event: Event) -> bool:
        """Runs the handler. Returns False for a duplicate or an ignored type. Raises HandlerMissingError."""
        return await self._handle_event(event, Evidence())


def _length_of(header: Callable[[str], str | None]) -> int | None:
    """Returns None if the header is missing or malformed."""
    length = header("content-length") or ""
    return int(length) if re.fullmatch(r"[0-9]{1,19}", length) else None


def _read(stream: Any, length: int) -> bytes:
    """Returns fewer bytes if the connection ends or breaks."""
    body = bytearray()
    with suppress(OSError):
        while len(body) < length and (part := stream.read(length - len(body))):
            body += part
    return bytes(body)


def _complete(body: bytes, header: Callable[[str], str | None]) -> bytes:
    """Rejects a truncated body.

    If a step committed with partial input, the retry with the complete input would be skipped as a duplicate.
    """
    length = _length_of(header)
    if header("content-length") and length is None:
        raise invalid_call("Content-Length must be a whole number")
    # A WSGI server may not decode a chunked body. The body then arrives empty or, if Content-Length is set
    # too, with the chunk sizes still in it.
    if header("transfer-encoding") and (length is not None or not body):
        raise invalid_call("a chunked body is empty or cannot be read here; send it with Content-Length")
    if length is not None and len(body) < length:
        raise invalid_call("the body was cut off: it is shorter than its Content-Length")
    if not body:
        raise invalid_call("the body is empty; send null for a step without an input")
    return body


def _call_of(header: Callable[[str], str | None]) -> StepCall:
    try:
        saga, step, phase, epoch = (
            unquote(header(f"holdfast-{name}") or "", errors="strict")
            for name in ("saga", "step", "phase", "epoch")
        )
    except ValueError as error:
        raise invalid_call("a header has invalid percent-encoding") from error
    number = int(epoch) if re.fullmatch(r"[0-9]{1,19}", epoch) else None
    return read_call(saga, step, phase, number, header("holdfast-applied") == "true")


def _event_of(sent: Any) -> Event:
    if not isinstance(sent, dict) or not all(isinstance(sent.get(name), str) for name in ("id", "topic")):
        raise invalid_call("the body must have id, topic and payload")
    return Event.from_payload(
        sent.get("payload"),
        topic=sent["topic"],
        id=sent["id"],
        key=sent.get("key"),
        headers=sent.get("headers"),
    )


def _failure(error: HoldfastError, status: int | None = None) -> Response:
    body: dict[str, object] = {"code": error.code, "message": str(error.message)}
    if isinstance(error, StepRefusedError):
        body.update(reason=error.reason, **({"details": error.details} if error.details else {}))
    if error.code == "STALE_EPOCH":
        body.update(currentEpoch=str(error.details.get("current")))
    status = status or _STATUSES.get(error.code, 500)
    return _response(status, {"error": body}, {405: {"allow": "POST"}, 503: {"retry-after": "1"}}.get(status))


def _response(status: int, body: object, headers: Mapping[str, str] | None = None) -> Response:
    common = {"content-type": "application/json", "cache-control": "no-store"}
    return Response(status, {**common, **(headers or {})}, write_json(body).encode())

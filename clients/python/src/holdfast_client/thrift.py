"""Adds the steps and event handlers of a `Service` to the ThriftPy server that you already have."""

import json
from collections.abc import Callable, Coroutine
from typing import Any

from ._checks import check
from ._coroutines import run_blocking
from ._declared_types import named_type
from ._inbox import Event
from ._json import encode_json, write_json
from ._outcomes import Evidence
from ._service import BaseService, invalid_call, read_call, read_json, step_span
from ._tracing import decode_trace
from ._types import Value
from ._wire import IDL, IDL_PATH, LIMIT_BYTES
from .errors import HoldfastError, StepOrderError, StepRefusedError, UnauthorizedError

__all__ = ["IDL_PATH", "extend", "from_json", "to_json"]


def extend(
    service: BaseService[Any, Any], idl_service: Any = None, handler: object = None
) -> tuple[Any, Any]:
    """Returns your Thrift service and its handler, with the methods `holdfastStep` and `holdfastEvent` added.

    Pass both to ThriftPy's `make_server` or `TProcessor`, or with an `aio.Service` to `make_aio_server`. Your
    IDL, port, transport and clients do not change. The token protects only the added methods.
    `make_aio_server` needs `client_timeout=None`, because it otherwise cuts each connection after 3 seconds.
    The server must decode strings: with `decode_response=False`, it rejects even the right token.

        make_server(*extend(service, shop.Catalog, Catalog()), "0.0.0.0", 9091).serve()
    """
    check(
        "extend",
        isinstance(service, BaseService) or "the first argument must be a Service",
        (idl_service is None) == (handler is None)
        or "pass both your Thrift service and its handler, or neither",
    )
    if idl_service is None:
        return IDL.Participant, _Handler(service, None)
    methods = [*IDL.Participant.thrift_services, *idl_service.thrift_services]
    merged = type(idl_service.__name__, (IDL.Participant, idl_service), {"thrift_services": methods})
    return merged, _Handler(service, handler)


def from_json[T](kind: type[T], value: object) -> T:
    """Builds a struct or an exception of your IDL from its JSON form. `kind` can also be `list[Struct]`.

    Use it for a result of `Client.run`, or for the `details` of a refusal. Raises InvalidArgumentError.
    """
    struct: T = named_type("from_json", kind).read("from_json", value)
    return struct


def to_json(value: Value) -> Any:
    """Returns the dicts and lists that Holdfast stores for a struct. Raises InvalidArgumentError."""
    return json.loads(encode_json("to_json", value, LIMIT_BYTES))


class _Handler:
    def __init__(self, service: BaseService[Any, Any], handler: object) -> None:
        self.__service = service
        self.__handler = handler

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__handler, name)

    def holdfastStep(self, call: Any, token: object = None) -> Any:
        async def run(evidence: Evidence) -> Any:
            if call is None:
                raise invalid_call("the call is missing")
            named = read_call(call.saga, call.step, call.phase, call.epoch, bool(call.applied))
            input = read_json(call.inputJson)
            # A server may have been built from a copy of the IDL that lacks this optional field.
            with step_span(call.action, named, decode_trace(getattr(call, "traceJson", None))):
                outcome = await self.__service._run_step(call.action, named, input, evidence)
            return IDL.StepAnswer(write_json(outcome.result), outcome.kind != "done")

        return self.__answer(token, run, is_step=True)

    def holdfastEvent(self, event: Any, token: object = None) -> Any:
        async def run(evidence: Evidence) -> bool:
            if event is None:
                raise invalid_call("the event is missing")
            headers = read_json(event.headersJson)
            await self.__service._handle_event(
                Event.from_payload(
                    event.payloadJson, topic=event.topic, id=event.id, key=event.key, headers=headers
                ),
                evidence,
            )
            return True

        return self.__answer(token, run, is_step=False)

    def __answer(
        self, token: object, run: Callable[[Evidence], Coroutine[Any, Any, Any]], is_step: bool
    ) -> Any:
        """Raises only the exceptions that holdfast.thrift declares."""

        async def answer() -> Any:
            try:
                self.__service._authenticate(token)
            except UnauthorizedError as error:
                raise IDL.Unauthorized(error.code, error.message) from None
            evidence = Evidence()
            try:
                with self.__service._serving():
                    return await run(evidence)
            except Exception as error:
                raise _declared(self.__service._outcomes.for_caller(error, evidence), is_step) from None

        return answer() if self.__service._is_async else run_blocking(answer())


def _declared(error: HoldfastError, is_step: bool) -> Any:
    if is_step and isinstance(error, StepRefusedError):
        details = write_json(error.details) if error.details else None
        return IDL.Refused(error.reason, str(error.message), details)
    if is_step and isinstance(error, StepOrderError):
        is_stale = error.code == "STALE_EPOCH"
        return (
            IDL.Stale(error.details.get("current")) if is_stale else IDL.Conflict(error.code, error.message)
        )
    if error.code in ("STEP_INVALID", "MESSAGE_INVALID"):
        return IDL.Invalid(error.code, error.message)
    if error.code == "HANDLER_MISSING":
        return IDL.Unavailable(error.code, error.message, error.outcome)
    if error.code == "STEP_BUSY":
        return IDL.Unavailable(error.code, error.message, error.outcome, 1_000)
    return IDL.Failed(error.code, error.message)

"""Continues the trace of a call in its handler, and in the events and the work that the handler starts.

OpenTelemetry is used only if the application has imported it. Without it, a handler records no span, but
still passes on the trace that it has received, so that the services before and after it stay connected.
"""

import json
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from typing import Literal

from .errors import HoldfastError

type Trace = Mapping[str, str]
"""The headers of W3C Trace Context and Baggage."""

_HEADERS = ("traceparent", "tracestate", "baggage")
# Tracing must never fail a call, so a value is dropped if a server or a broker might reject it.
_SENDABLE = re.compile(r"[\x20-\x7e]{1,4096}")
_received: ContextVar[Trace | None] = ContextVar("holdfast_trace", default=None)


def read_trace(header: Callable[[str], object]) -> Trace:
    values = {name: header(name) for name in _HEADERS}
    return {
        name: value for name, value in values.items() if isinstance(value, str) and _SENDABLE.fullmatch(value)
    }


def trace_in(headers: Mapping[str, object]) -> Trace:
    """Returns the trace in the headers of an event or a start, whose names may have any case."""
    return read_trace({name.lower(): value for name, value in headers.items()}.get)


def decode_trace(text: str | None) -> Trace:
    try:
        return trace_in(json.loads(text or "{}"))
    except ValueError, AttributeError, RecursionError:
        return {}


def active_trace() -> Trace:
    headers: dict[str, str] = {}
    if _has_opentelemetry():
        from opentelemetry import propagate

        propagate.inject(headers)
    return read_trace(headers.get) if "traceparent" in headers else _received.get() or {}


def trace_of_start(name: str) -> str | None:
    """Returns the trace of new work as JSON. If none is active, starts one for all its steps to share."""
    trace = active_trace()
    if not trace:
        with continue_trace({}, f"start {name}", "PRODUCER", {}):
            trace = active_trace()
    return json.dumps(trace) if trace else None


@contextmanager
def continue_trace(
    received: Trace, name: str, kind: Literal["SERVER", "CONSUMER", "PRODUCER"], attributes: Mapping[str, str]
) -> Iterator[None]:
    """Runs the block in a new span of the received trace, or else of the active one."""
    with ExitStack() as stack:
        if received:
            stack.callback(_received.reset, _received.set(received))
        if _has_opentelemetry():
            stack.enter_context(_span(received, name, kind, attributes))
        yield


@contextmanager
def _span(received: Trace, name: str, kind: str, attributes: Mapping[str, str]) -> Iterator[None]:
    from opentelemetry import context, propagate, trace

    def trace_id(of: context.Context) -> int:
        return trace.get_current_span(of).get_span_context().trace_id

    # If the web framework has already continued this trace, its span is the closer parent.
    active = context.get_current()
    remote = propagate.extract(received, active)
    parent = active if trace_id(active) == trace_id(remote) else remote
    span = trace.get_tracer("holdfast").start_span(name, parent, trace.SpanKind[kind], attributes)
    token = context.attach(trace.set_span_in_context(span, parent))
    try:
        yield
    except Exception as error:
        # Record only the type, because the message of a driver's error can quote the application's data.
        span.set_attribute(
            "error.type", error.code if isinstance(error, HoldfastError) else type(error).__name__
        )
        span.set_status(trace.StatusCode.ERROR)
        raise
    finally:
        context.detach(token)
        span.end()


def _has_opentelemetry() -> bool:
    return "opentelemetry.trace" in sys.modules

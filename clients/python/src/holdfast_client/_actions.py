"""The functions of one action of a service, and the types of the values that they exchange."""

import inspect
import json
from collections.abc import Callable
from typing import Any

from ._barrier import ExternalContext, StepCall, StepContext, name_of
from ._checks import check
from ._declared_types import DeclaredType, parameter_type, refuse_undeclared_struct, result_type
from ._json import copy_json, encode_json, payload_invalid
from ._structs import is_struct, shape_of, write_struct
from .errors import InvalidArgumentError

type Phase[Db, R] = Callable[[Db, Any, StepContext], R]
"""A phase of a step: `(db, input, context)`."""

type ExternalPhase[R] = Callable[[Any, ExternalContext], R]
"""An external step or its compensation: `(input, context)`."""

_RESULT_LIMIT_BYTES = 1_000_000


class Phases:
    def __init__(self, forward: str, work: object, is_async: bool, is_external: bool = False) -> None:
        self.functions: dict[str, Any] = {}
        self.forward = forward
        self.is_external = is_external
        self._is_async = is_async
        self._types: dict[str, tuple[DeclaredType | None, DeclaredType | None]] = {}
        self.add(forward, work)

    def add[T](self, phase: str, work: T) -> T:
        check(
            phase, phase not in self.functions or "the phase is already defined", fits(work, self._is_async)
        )
        self._annotations_of(phase, work)  # rejects those that are not supported
        self.functions[phase] = work
        return work

    def read_input(self, call: StepCall, input: Any) -> Any:
        """Returns a new value, so that a rerun does not see the changes that the function has made to it."""
        declared = self._types_of(call.phase)[0] or self._types_of(self.forward)[0]
        if call.phase == self.forward and len(self.functions) > 1:
            self._check_later_phases(call, input, declared)
        if declared is not None:
            return declared.read(f"input of {name_of(call)}", input)
        return write_struct(input) if is_struct(input) else copy_json(input)

    def _check_later_phases(self, call: StepCall, input: Any, declared: DeclaredType | None) -> None:
        """They get the same input, but would only find out after the step has committed."""
        for phase in self.functions:
            if phase == self.forward or (later := self._types_of(phase)[0]) is None:
                continue
            subject = f"input of {name_of(call)}"
            if declared is not None and shape_of(later.spec) != shape_of(declared.spec):
                raise payload_invalid(subject, "$", f'the phase "{phase}" is annotated with another type')
            later.read(subject, input)

    def read_result(self, call: StepCall, phase: str, result: Any) -> Any:
        declared = self._types_of(phase)[1] if phase == self.forward else None
        return result if declared is None else declared.read(f"result of {name_of(call)}", result)

    def encode_result(self, call: StepCall, result: object) -> str | None:
        """Raises PAYLOAD_INVALID, except for the later phases, whose results no saga reads."""
        subject, is_forward = f"result of {name_of(call)}", call.phase == self.forward
        try:
            text = None if result is None else encode_json(subject, result, _RESULT_LIMIT_BYTES)
        except InvalidArgumentError:
            if is_forward:
                raise
            return None
        if is_forward and (declared := self._types_of(self.forward)[1]) is not None:
            declared.check(subject, result)
            declared.read(subject, json.loads(text or "null"))  # the compensation must be able to read it
        elif is_forward and len(self.functions) > 1 and not self.is_external:
            refuse_undeclared_struct(subject, result, "annotate the step's return type, for context.forward")
        return text

    def _types_of(self, phase: str) -> tuple[DeclaredType | None, DeclaredType | None]:
        """Reads the annotations at the first call, when the names that they use have been defined."""
        if phase not in self._types:
            self._types[phase] = self._annotations_of(phase, self.functions[phase])
        return self._types[phase]

    def _annotations_of(self, phase: str, work: object) -> tuple[DeclaredType | None, DeclaredType | None]:
        result = result_type(work) if phase == self.forward else None
        return parameter_type(work, 0 if self.is_external else 1), result


class ExternalAction[R]:
    def __init__(self, phases: Phases) -> None:
        self._phases = phases

    def __call__(self, input: Any, context: ExternalContext) -> R:
        """Calls the decorated function directly."""
        work: ExternalPhase[R] = self._phases.functions["do"]
        return work(input, context)

    def compensate(self, work: ExternalPhase[R]) -> ExternalPhase[R]:
        """Decorates the compensation `(input, context)`. It runs whenever the step may have had an effect.

        It can run more than once, and before a delayed call of the step arrives at the other system. So
        ask that system to cancel `context.step_idempotency_key`: it should reverse a call with that key,
        and reject one that arrives later.
        """
        return self._phases.add("compensate", work)


class _Action[Db, R]:
    def __init__(self, phases: Phases) -> None:
        self._phases = phases

    def __call__(self, db: Db, input: Any, context: StepContext) -> R:
        """Calls the decorated function directly, without a transaction or a barrier."""
        work: Phase[Db, R] = self._phases.functions[self._phases.forward]
        return work(db, input, context)


class StepAction[Db, R](_Action[Db, R]):
    def compensate(self, work: Phase[Db, R]) -> Phase[Db, R]:
        """Decorates the compensation, which runs only if the step has committed.

        If the step's call arrives after the compensation's, the step is rejected.
        """
        return self._phases.add("compensate", work)


class TccAction[Db, R](_Action[Db, R]):
    def confirm(self, work: Phase[Db, R]) -> Phase[Db, R]:
        """Decorates the function that makes the reservation final, after all steps have succeeded."""
        return self._phases.add("confirm", work)

    def cancel(self, work: Phase[Db, R]) -> Phase[Db, R]:
        """Decorates the function that releases the reservation. It runs only if the try has committed."""
        return self._phases.add("cancel", work)


def fits(work: object, is_async: bool) -> bool | str:
    if not is_async and inspect.iscoroutinefunction(work):
        return "an async function needs holdfast_client.aio.Service"
    return callable(work) or "decorate a function"

"""The barrier for the steps of sagas. It writes the same rows as the barrier in TypeScript.

Each saga has one gate row, which serves as its lock. The row's phase is the empty string, and it stores the
highest epoch seen so far. Every call locks the gate row first, so the calls of a saga run one after the
other. The call then inserts the row `<step>/<phase>`, whose primary key detects duplicates. A compensation
also inserts the row of the phase that it reverses (`do` or `try`), marked `!compensated`. Without that
marker, a delayed `do` could take effect after its `compensate` had found nothing to compensate.
"""

import json
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Any, Literal

from ._callbacks import run_callback
from ._checks import check, is_count, is_name, is_one_of
from ._commits import UNFINISHED, unfinished
from ._database import Database, Rows, Statement
from ._driver_errors import store_error
from ._json import encode_json
from ._keys import key_of
from ._structs import is_struct, write_struct
from .errors import InvalidArgumentError, StepOrderError, StepRefusedError, error_of

StepPhase = Literal["do", "compensate", "try", "confirm", "cancel"]

_FORWARD = {"do": "do", "compensate": "do", "try": "try", "confirm": "try", "cancel": "try"}
_COMPENSATED = "!compensated"
_ERASED = "!erased"
_REFUSED = "!refused "
_REFUSAL_LIMIT_BYTES = 16_000
_GATE_REFRESH_MS = 3_600_000


@dataclass(frozen=True)
class StepCall:
    """Identifies one call of a step, with the values that the saga sent."""

    saga: str
    step: str
    phase: StepPhase
    epoch: int
    applied: bool = field(default=False, kw_only=True)
    """Set in a compensation if the saga knows that the step succeeded.

    If the barrier then has no record of the step, it raises STEP_NOT_TRIED.
    """

    def __post_init__(self) -> None:
        check(
            "StepCall",
            is_name("saga", self.saga, 400),
            is_name("step", self.step, 150),
            is_one_of("phase", self.phase, _FORWARD),
            is_count("epoch", self.epoch),
        )


@dataclass(frozen=True)
class ExternalContext(StepCall):
    """The context of an external step and its compensation. No result is stored, so it has no `forward`."""

    def __post_init__(self) -> None:
        """The values come from a `StepCall`, which has checked them."""

    @property
    def idempotency_key(self) -> str:
        """An idempotency key (a UUID) for calls to other systems. It is the same in all attempts of a phase,
        but differs between phases.
        """
        return key_of("\n".join([self.saga, self.step, "do" if self.phase == "try" else self.phase]))

    @property
    def step_idempotency_key(self) -> str:
        """The `idempotency_key` of the original step. A compensation uses it to cancel that call."""
        return key_of("\n".join([self.saga, self.step, "do"]))


@dataclass(frozen=True)
class StepContext(ExternalContext):
    """The context of a step with a database.

    In the phases `compensate`, `confirm` and `cancel`, `forward` holds the result of the earlier `do` or
    `try`. It is a struct if that function's return annotation names one.
    """

    forward: Any = None


@dataclass(frozen=True)
class StepOutcome:
    """The outcome of one call of a step.

    `kind` is `done` if the callback ran now, `repeated` if it ran in an earlier call, and `nothing` if there
    was no effect to compensate.
    """

    kind: Literal["done", "repeated", "nothing"]
    result: Any = None


class Barrier:
    """Runs each call of a step at most once, in order, and never for a stale attempt."""

    def __init__(self, db: Database, schema: str, name: str, retention_ms: int = 30 * 86_400_000) -> None:
        self._retention_ms = retention_ms
        self._db = db
        self._table = db.table(schema, "idempotency_record")
        self._scope = participant_scope(name)

    async def run(
        self, call: StepCall, work: Callable[[StepContext], object], encode: Callable[[object], str | None]
    ) -> StepOutcome:
        """Runs `work` in the open transaction, unless the call ran before. `encode` gets its result."""
        gate = self._gate(call, None if self._db.is_postgres else UNFINISHED)
        async with self._db.savepoint(gate) as (
            written,
            last,
        ):  # fails if the work has broken the transaction
            verdict = await self._enter(call, written)
            if isinstance(verdict, StepOutcome) and verdict.kind == "repeated":
                return verdict
            stored = None
            if isinstance(verdict, StepContext):
                stored = encode(await run_callback(self._db, partial(work, verdict)))
                verdict = StepOutcome("done", stored and json.loads(stored))  # as a duplicate receives it
            if stored is not None or not self._db.is_postgres:
                text = f"update {self._table} set result = ? where scope = ? and id = ? and phase = ?"
                last.append(Statement(text, (stored, self._scope, call.saga, _key_of(call, call.phase))))
            return verdict

    async def refuse(self, call: StepCall, refusal: StepRefusedError) -> StepOutcome | None:
        """Records the refusal of a `do` or `try`, after its transaction was rolled back.

        A duplicate call may have succeeded since that rollback. In that case, returns the duplicate's result.
        """
        text, values = self._gate(call, _encode_refusal(refusal))
        verdict = await self._enter(call, await self._db.run(text, *values))
        return verdict if isinstance(verdict, StepOutcome) else None

    async def _enter(self, call: StepCall, rows: Rows) -> StepContext | StepOutcome:
        """Takes the rows of `_gate`, and returns a context if the work must run."""
        written = {key for (key,) in rows}
        if "" not in written:
            raise await self._stale(call)
        is_first = _key_of(call, call.phase) in written
        if is_first and call.phase in ("do", "try"):
            return StepContext(call.saga, call.step, call.phase, call.epoch)
        verdict = _decide(call, is_first, await self._find(call))
        if call.phase in ("compensate", "cancel") and _key_of(call, _FORWARD[call.phase]) in written:
            # This is not an error, because the step may have failed or may still be on its way.
            logging.getLogger("holdfast").warning(
                "skipping %s, because this database has no record of the step; that is correct if it has"
                " failed or not arrived, but undo it by hand if it ran in another database, under another"
                " service name, or before the retention period",
                name_of(call),
            )
        return verdict

    def _gate(self, call: StepCall, result: str | None) -> Statement:
        """Locks the saga's row until COMMIT, and records the call with `result`. Selects the written keys."""
        rows: dict[str, str | None] = {"": None}
        if call.phase in ("compensate", "cancel"):
            rows[_key_of(call, _FORWARD[call.phase])] = _COMPENSATED
        rows[_key_of(call, call.phase)] = result
        values = [
            v for key, result in rows.items() for v in (self._scope, call.saga, key, call.epoch, result)
        ]
        return Statement(_gate_text(self._table, self._db.now_ms, self._retention_ms, len(rows)), values)

    async def _find(self, call: StepCall) -> dict[str, str | None]:
        phases = {_key_of(call, phase): phase for phase in _FORWARD}
        text = (
            f"select phase, result from {self._table} where scope = ? and id = ? and phase in (?, ?, ?, ?, ?)"
        )
        rows = await self._db.run(text, self._scope, call.saga, *phases)
        return {phases[key]: result for key, result in rows}

    async def _stale(self, call: StepCall) -> StepOrderError:
        text = f"select epoch from {self._table} where scope = ? and id = ? and phase = ''"
        [(current,)] = await self._db.run(text, self._scope, call.saga)
        return StepOrderError(
            f"{name_of(call)}: epoch {call.epoch} is stale, because the current epoch is {current}",
            details={"subject": name_of(call), "presented": call.epoch, "current": current},
        )


@lru_cache(100)
def _gate_text(table: str, now_ms: str, retention_ms: int, row_count: int) -> str:
    marks = ", ".join([f"(?, ?, ?, ?, ?, {now_ms}, {retention_ms:d})"] * row_count)
    return (
        f"insert into {table} as present"
        " (scope, id, phase, epoch, result, recorded_at_ms, retention_ms)"
        f" values {marks} on conflict (scope, id, phase) do update set epoch = excluded.epoch,"
        " retention_ms = case when present.retention_ms < excluded.retention_ms"
        " then excluded.retention_ms else present.retention_ms end,"
        " recorded_at_ms = case"
        f" when present.recorded_at_ms < excluded.recorded_at_ms - {_GATE_REFRESH_MS}"
        " then excluded.recorded_at_ms else present.recorded_at_ms end"
        " where present.phase = '' and present.epoch <= excluded.epoch returning phase"
    )


def participant_scope(name: str) -> str:
    return "participant/" + name


def _decide(call: StepCall, is_first: bool, found: Mapping[str, str | None]) -> StepContext | StepOutcome:
    """Decides how to handle a call. `found` maps each phase of the step to its stored result."""
    phase = call.phase
    forward = found.get(_FORWARD[phase]) or "null"
    if not is_first and phase not in found:  # the row was pruned between the insert and the read
        raise store_error("SERIALIZATION_FAILURE")
    if any(result == UNFINISHED for other, result in found.items() if other != phase or not is_first):
        raise unfinished(name_of(call))
    if _ERASED in found.values():
        raise error_of("DATA_ERASED", f"{name_of(call)}: the step has run, and its result was erased")
    if phase in ("do", "try", "confirm"):
        if forward == _COMPENSATED or ("compensate" if phase == "do" else "cancel") in found:
            raise error_of("STEP_COMPENSATED", "the step was already compensated or cancelled")
    if phase in ("do", "try") and forward.startswith(_REFUSED):
        raise StepRefusedError(**json.loads(forward.removeprefix(_REFUSED)), repeated=True)
    if not is_first:
        return StepOutcome("repeated", json.loads(found[phase] or "null"))
    has_effect = _FORWARD[phase] in found and not forward.startswith("!")
    if not has_effect and (phase == "confirm" or (call.applied and phase in ("compensate", "cancel"))):
        message = "the participant has no record that the step succeeded"
        raise error_of("STEP_NOT_TRIED", message)
    if phase in ("compensate", "cancel"):
        if forward != _COMPENSATED and "confirm" in found:
            raise error_of("STEP_CONFIRMED", "the step was already confirmed")
        if not has_effect:
            return StepOutcome("nothing")
    return StepContext(call.saga, call.step, phase, call.epoch, json.loads(forward))


def sendable_details(refusal: StepRefusedError, given: object) -> dict[str, Any]:
    """Returns a refusal's details as JSON values, converting others, such as a Decimal, to strings.

    If the details cannot be encoded, they are dropped, because the refusal itself must still reach the
    saga.
    """
    try:
        details: dict[str, Any] = json.loads(json.dumps(given, default=_as_json))
        whole = {"reason": refusal.reason, "message": str(refusal.message), "details": details}
        encode_json("refusal of a step", whole, _REFUSAL_LIMIT_BYTES)
    except TypeError, ValueError, RecursionError, InvalidArgumentError:
        logging.getLogger("holdfast").exception(
            "cannot send the details of a refusal; sending it without them"
        )
        return {}
    return details


def _as_json(value: object) -> object:
    return write_struct(value) if is_struct(value) else str(value)


def _encode_refusal(refusal: StepRefusedError) -> str:
    check("StepRefusedError", is_name("the reason", refusal.reason))
    stored: dict[str, object] = {"reason": refusal.reason, "message": str(refusal.message)}
    if refusal.details:
        stored["details"] = refusal.details
    return _REFUSED + encode_json("refusal of a step", stored, _REFUSAL_LIMIT_BYTES)


def _key_of(call: StepCall, phase: str) -> str:
    return call.step + "/" + phase


_PHASE_NOUNS = {"compensate": "compensation", "confirm": "confirmation", "cancel": "cancellation"}


def name_of(call: StepCall) -> str:
    step = f'step "{call.step}" of saga "{call.saga}"'
    noun = _PHASE_NOUNS.get(call.phase)
    return step if noun is None else f"the {noun} of {step}"

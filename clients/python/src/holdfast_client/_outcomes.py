"""Decides how a service responds to a failed call. docs/services/participants.md has the table of outcomes.

The rules are those of outage.ts in TypeScript, and the build generates their lists in errors.json.
"""

import logging
from dataclasses import dataclass

from ._callbacks import stray_write_in
from ._driver_errors import RULES, causes_of, code_of, sqlstate_of
from ._error_text import log_failure
from ._structs import is_declared_exception, is_instance_of
from .errors import (
    HandlerMissingError,
    HoldfastError,
    InvalidEventError,
    StepOrderError,
    StepRefusedError,
    TransactionConflictError,
    TransactionStateError,
    UnavailableError,
    error_of,
)

_LOSSES_KEPT = 10_000
_TEMPORARY = {*RULES["outages"], *TransactionConflictError.codes, *UnavailableError.codes}


@dataclass
class Evidence:
    """What happened during one call. `Outcomes` uses it to classify the call's error."""

    subject: str = "a call"
    """Names the call in the log. It is the same for all attempts of an event, or of a phase of a step."""
    decision: type[HoldfastError] = StepRefusedError
    """The error with which the handler says that no retry can help."""
    has_begun: bool = False
    """True if the handler was called."""
    was_alive: bool = False
    """True if the connection still answered after the handler had raised."""
    is_refused: bool = False
    """True if the call's own database has refused a write, for example because its disk is full."""
    final: tuple[Exception, HoldfastError] | None = None
    """An error about the call's own input or result, which no retry can fix, and the response to it."""


class Outcomes:
    def __init__(self) -> None:
        self._losses: dict[str, int] = {}

    def for_caller(self, error: Exception, evidence: Evidence) -> HoldfastError:
        """Returns the error to report. The message of an unexpected error is logged, but never returned."""
        if isinstance(error, HoldfastError) and _is_verdict(error, evidence):
            return error
        if evidence.final is not None and evidence.final[0] is error:
            log_failure(logging.ERROR, error, "%s failed, and is not retried", evidence.subject)
            return evidence.final[1]
        # The caller retries forever after this response, so use it only for temporary errors.
        if self._is_outage(error, evidence):
            message = "%s found its database busy or unavailable, and will be retried"
            log_failure(logging.WARNING, error, message, evidence.subject)
            return UnavailableError(
                "the database is busy or unavailable", code="STEP_BUSY", outcome="unknown"
            )
        log_failure(logging.ERROR, error, "%s failed", evidence.subject)
        # The call's record may have committed with a part of its writes, so a retry would report a success.
        if isinstance(error, TransactionStateError) and error.outcome == "unknown":
            return error_of("TRANSACTION_ENDED", error.message, "unknown")
        if stray := stray_write_in(error):
            return error_of("STEP_FAILED", stray.message, "unknown")
        raised = f"it raised {type(error).__name__}; " if is_declared_exception(type(error)) else ""
        return error_of("STEP_FAILED", f"{raised}the log of the service has the cause", "unknown")

    def _is_outage(self, error: Exception, evidence: Evidence) -> bool:
        losses = self._losses.pop(evidence.subject, 0) + 1
        if evidence.is_refused:
            return True
        is_unavailable = isinstance(error, UnavailableError) or code_of(error) in RULES["outages"]
        if not evidence.has_begun:
            return is_unavailable or code_of(error) in RULES["outages_before_handler"]
        causes = list(causes_of(error))
        if any(sqlstate_of(cause) in RULES["too_slow"] for cause in causes):
            return False
        if evidence.was_alive or all(code_of(cause) != "STORE_UNAVAILABLE" for cause in causes):
            return is_unavailable
        # One lost connection counts as an outage, but repeated losses count as the handler's failure.
        if len(self._losses) >= _LOSSES_KEPT:
            self._losses.clear()
        self._losses[evidence.subject] = losses
        return losses < int(RULES["losses_max"])


def is_declared_refusal(error: Exception, retried: tuple[type[Exception], ...]) -> bool:
    """Many handlers wrap any error in an exception of their IDL, but a deadlock is no refusal."""
    return (
        is_declared_exception(type(error))
        and not any(is_instance_of(error, kind) for kind in retried)
        and all(code_of(cause) not in _TEMPORARY for cause in causes_of(error))
    )


def _is_verdict(error: HoldfastError, evidence: Evidence) -> bool:
    """Returns whether the error is a definite rejection of this call, which the caller may rely on.

    Once the handler has begun, an error can come from any call inside it. From then on, only an error of the
    class `evidence.decision` is passed on as a verdict.
    """
    if evidence.has_begun:
        return isinstance(error, evidence.decision)
    verdicts = (StepRefusedError, StepOrderError, InvalidEventError, HandlerMissingError)
    return isinstance(error, verdicts) or error.code == "STEP_INVALID"

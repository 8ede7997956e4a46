"""One exception class for each kind of failure. `code` and `outcome` are the same as in TypeScript."""

from collections.abc import Mapping
from typing import Any, ClassVar, Literal

Outcome = Literal["applied", "not-applied", "unknown"]


class HoldfastError(Exception):
    """The base class. Read `outcome` to learn whether the write took effect.

    Messages never contain the contents of rows. A driver's error is the `__cause__`.
    """

    codes: ClassVar[tuple[str, ...]] = ("SERVER_FAILED",)
    """The values of `code` in this class. The first is the default."""

    def __init__(
        self,
        message: str,
        *,
        code: str | None = None,
        outcome: Outcome = "not-applied",
        details: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code or self.codes[0]
        self.message = message
        self.outcome: Outcome = outcome
        self.details = dict(details or {})

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class InvalidArgumentError(HoldfastError):
    """An argument or a payload is invalid. Nothing was written."""

    codes = ("CONFIG_INVALID", "PAYLOAD_INVALID", "STEP_INVALID", "THRIFT_MALFORMED")


class InvalidEventError(HoldfastError):
    """Raise it in an event handler if no retry can help. The event becomes a dead letter immediately."""

    codes = ("MESSAGE_INVALID",)


class HandlerMissingError(HoldfastError):
    """The service has no code for this type of event, action or phase. The caller waits for a deploy."""

    codes = ("HANDLER_MISSING",)


class IdempotencyKeyReusedError(HoldfastError):
    """The key of `once` was already used with another input."""

    codes = ("IDEMPOTENCY_KEY_REUSED",)


class DataErasedError(HoldfastError):
    """The work has run, but an operator has erased its result."""

    codes = ("DATA_ERASED",)


class UnsupportedError(HoldfastError):
    """Holdfast cannot use this connection, or not in its present mode."""

    codes = ("UNSUPPORTED",)


class MissingTablesError(HoldfastError):
    """Holdfast's tables do not exist, or have another schema version. Run your migrations."""

    codes = ("SCHEMA_VERSION_MISMATCH",)


class TransactionStateError(HoldfastError):
    """Your code ended the transaction, used it after its end, or caught an SQL error in it. Roll back."""

    codes = ("TRANSACTION_STATE", "TRANSACTION_ABORTED")


class TransactionConflictError(HoldfastError):
    """The transaction conflicted with another one. Roll back and retry."""

    codes = ("SERIALIZATION_FAILURE", "DEADLOCK", "STORE_BUSY", "LOCK_TIMEOUT", "TRANSACTION_TIMEOUT")


class StatementError(HoldfastError):
    """The database has rejected a statement of Holdfast, for example for a missing privilege."""

    codes = ("STATEMENT_FAILED", "CONSTRAINT_VIOLATED")


class UnavailableError(HoldfastError):
    """A database or a server is down or overloaded. Retry later.

    Raise it in a step or an event handler to get a retry that does not count as an attempt.
    """

    codes = ("SERVER_UNAVAILABLE", "STORE_UNAVAILABLE")


class UnauthorizedError(HoldfastError):
    """The token is missing or wrong."""

    codes = ("UNAUTHORIZED",)


class VersionConflictError(HoldfastError):
    """The row was changed or deleted since it was read. Read it again."""

    codes = ("VERSION_CONFLICT",)


class LockNotAcquiredError(HoldfastError):
    """The lock did not become free in time."""

    codes = ("LOCK_NOT_ACQUIRED", "LOCK_QUEUE_FULL")


class LockLostError(HoldfastError):
    """The lock has expired, so another process may hold it."""

    codes = ("LOCK_LOST",)


class StaleFenceError(HoldfastError):
    """A later holder of the lock has written. Roll back and stop."""

    codes = ("STALE_FENCE",)


class StepOrderError(HoldfastError):
    """The call of a step is outdated or out of order. A `Service` reports it to the saga."""

    codes = ("STALE_EPOCH", "STEP_COMPENSATED", "STEP_CONFIRMED", "STEP_NOT_TRIED")


class StepRefusedError(HoldfastError):
    """Raise it to refuse a step for a business reason. The saga compensates and does not retry.

    `reason` is a machine-readable word, such as `no_money`. `repeated` is true for a stored refusal.
    """

    codes = ("STEP_REFUSED",)

    def __init__(
        self,
        reason: str,
        *,
        details: Mapping[str, Any] | None = None,
        message: str | None = None,
        repeated: bool = False,
    ) -> None:
        super().__init__(message or f"the step was refused: {reason}", details=details)
        self.args = (reason,)
        self.reason = reason
        self.repeated = repeated


class WorkFailedError(HoldfastError):
    """The work has failed or was cancelled. The steps of a saga are compensated.

    If a step has failed, `step` is its name. If it was refused, `reason` and `details` are the refusal's.
    """

    codes = ("WORK_FAILED", "WORK_CANCELLED")
    step: str | None = None
    reason: str | None = None


class WorkPendingError(HoldfastError):
    """The work has not ended in time. It continues, so ask for its result later."""

    codes = ("WAIT_TIMEOUT",)


class WorkStuckError(HoldfastError):
    """The work waits for an operator, for example because a compensation has run out of attempts."""

    codes = ("WORK_STUCK",)


class WorkNotFoundError(HoldfastError):
    """No job or saga has this id."""

    codes = ("WORK_NOT_FOUND",)


class WorkIdTakenError(HoldfastError):
    """The id was already used with other steps or another input."""

    codes = ("WORK_ID_TAKEN",)


_BY_CODE = {code: kind for kind in HoldfastError.__subclasses__() for code in kind.codes}


def error_of(code: str, message: str, outcome: Outcome = "not-applied") -> HoldfastError:
    """Returns an exception of the class that has this code."""
    return _BY_CODE.get(code, HoldfastError)(message, code=code, outcome=outcome)

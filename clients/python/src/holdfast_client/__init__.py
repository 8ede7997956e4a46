"""Holdfast's guarantees in the database transaction of a Python service. `aio` has the asynchronous API."""

from . import _fence, _inbox, _migrate, _once, _outbox, _starts
from ._barrier import ExternalContext, StepCall, StepContext, StepOutcome, StepPhase
from ._connect import blocking
from ._guards import outside
from ._http import Service
from ._inbox import Event
from ._once import ALL_CALLERS
from ._outbox import NewEvent
from ._service import UNAUTHENTICATED
from ._starts import Retry, Step, Tcc
from ._types import Connection, Json, Payload
from ._versions import next_version
from .errors import (
    DataErasedError,
    HandlerMissingError,
    HoldfastError,
    IdempotencyKeyReusedError,
    InvalidArgumentError,
    InvalidEventError,
    LockLostError,
    LockNotAcquiredError,
    MissingTablesError,
    Outcome,
    StaleFenceError,
    StatementError,
    StepOrderError,
    StepRefusedError,
    TransactionConflictError,
    TransactionStateError,
    UnauthorizedError,
    UnavailableError,
    UnsupportedError,
    VersionConflictError,
    WorkFailedError,
    WorkIdTakenError,
    WorkNotFoundError,
    WorkPendingError,
    WorkStuckError,
)

publish = blocking(_outbox.publish)
publish_many = blocking(_outbox.publish_many)
submit = blocking(_starts.submit)
start_work = blocking(_starts.start_work)
once = blocking(_once.once)
handle = blocking(_inbox.handle)
prune_handled = blocking(_inbox.prune_handled)
check_fence = blocking(_fence.check_fence)
migrate = blocking(_migrate.migrate)

__all__ = [
    "ALL_CALLERS",
    "UNAUTHENTICATED",
    "Connection",
    "DataErasedError",
    "Event",
    "ExternalContext",
    "HandlerMissingError",
    "HoldfastError",
    "IdempotencyKeyReusedError",
    "InvalidArgumentError",
    "InvalidEventError",
    "Json",
    "LockLostError",
    "LockNotAcquiredError",
    "MissingTablesError",
    "NewEvent",
    "Outcome",
    "Payload",
    "Retry",
    "WorkFailedError",
    "WorkIdTakenError",
    "WorkNotFoundError",
    "WorkPendingError",
    "WorkStuckError",
    "Service",
    "StaleFenceError",
    "StatementError",
    "Step",
    "StepCall",
    "StepContext",
    "StepOrderError",
    "StepOutcome",
    "StepPhase",
    "StepRefusedError",
    "Tcc",
    "TransactionConflictError",
    "TransactionStateError",
    "UnauthorizedError",
    "UnavailableError",
    "UnsupportedError",
    "VersionConflictError",
    "check_fence",
    "handle",
    "migrate",
    "next_version",
    "once",
    "outside",
    "prune_handled",
    "publish",
    "publish_many",
    "start_work",
    "submit",
]

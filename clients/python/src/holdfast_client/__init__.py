"""Holdfast's guarantees in the database transaction of a Python service."""

from .errors import HoldfastError, Outcome, StepRefusedError
from .fence import check_fence
from .inbox import Handled, Message, handle, prune_handled
from .outbox import publish
from .participant import Participant, StepCall, StepContext, StepOutcome, StepPhase
from .row_locks import lock_rows
from .tables import Tables
from .version import Versioned, read_versioned, update_versioned

__all__ = [
    "Handled",
    "HoldfastError",
    "Message",
    "Outcome",
    "Participant",
    "StepCall",
    "StepContext",
    "StepOutcome",
    "StepPhase",
    "StepRefusedError",
    "Tables",
    "Versioned",
    "check_fence",
    "handle",
    "lock_rows",
    "prune_handled",
    "publish",
    "read_versioned",
    "update_versioned",
]

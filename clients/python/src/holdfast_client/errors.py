"""Errors have the same codes and outcomes as in TypeScript."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal

Outcome = Literal["applied", "not-applied", "unknown"]


class HoldfastError(Exception):
    """Match `code`, and read `outcome` to learn whether the write took effect.

    Messages never contain the contents of rows. A driver's error is the `__cause__`.
    """

    def __init__(
        self,
        code: str,
        message: str,
        *,
        outcome: Outcome = "not-applied",
        details: Mapping[str, Any] | None = None,
    ) -> None:
        # Pass both values to the base class, because pickle uses them to call this constructor again.
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.outcome = outcome
        self.details = dict(details or {})

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class StepRefusedError(HoldfastError):
    """Raise it to refuse a step for a business reason. The saga compensates and does not retry.

    `reason` is a machine-readable word, such as `no_money`. `repeated` is true for a stored refusal.
    """

    def __init__(
        self,
        reason: str,
        *,
        details: Mapping[str, Any] | None = None,
        message: str | None = None,
        repeated: bool = False,
    ) -> None:
        super().__init__("STEP_REFUSED", message or f"the step was refused: {reason}", details=details)
        self.args = (reason,)
        self.reason = reason
        self.repeated = repeated

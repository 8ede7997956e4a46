"""Warns of a lock that is released before its transaction commits, because that can lose updates.

It is not an error, because the lock may guard something outside the database, such as a file.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

# The holders of the locks that the running work has acquired, and has not passed to `check_fence`.
_unfenced: ContextVar[set[str] | None] = ContextVar("holdfast_unfenced", default=None)
_running: set[int] = set()
_has_warned = False


@contextmanager
def watching_locks() -> Iterator[None]:
    """Tracks the locks that the application's function acquires while it runs inside a transaction."""
    if _current() is not None:
        yield
        return
    holders: set[str] = set()
    token = _unfenced.set(holders)
    _running.add(id(holders))
    try:
        yield
    finally:
        _running.discard(id(holders))
        _unfenced.reset(token)


def note_acquired(holder: str) -> None:
    if (holders := _current()) is not None:
        holders.add(holder)


def note_fenced(holder: str) -> None:
    if (holders := _current()) is not None:
        holders.discard(holder)


def note_released(holder: str, name: str) -> None:
    global _has_warned
    if _has_warned or holder not in (_current() or ()):
        return
    _has_warned = True
    logging.getLogger("holdfast").warning(
        "lock %r was released before its transaction committed, so the next holder can read outdated rows;"
        " if it protects rows, use a row lock, call check_fence() before the first read,"
        " or acquire it outside the transaction",
        name,
    )


def _current() -> set[str] | None:
    """Returns the unfenced lock holders of the running work, or None if no work is running.

    The context variable alone is not enough, because a task inherits it and may outlive the work.
    """
    holders = _unfenced.get()
    return holders if id(holders) in _running else None

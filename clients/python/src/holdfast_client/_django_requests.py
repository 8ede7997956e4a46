"""Cleans up Django's connections around a call, as Django does around a request.

This is needed if the call comes from another server, such as ThriftPy's, where Django's own cleanup never
runs.

A handler can use any alias, even outside the call's transaction or without one. A connection that it has
taken from a pool would otherwise stay with its thread.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any


@contextmanager
def releasing_connections() -> Iterator[None]:
    """Has no effect in a process without Django."""
    in_use = [one for one in _connections() if one.connection is not None and not one.autocommit]

    def release() -> None:
        for one in _connections():
            # Leave a connection alone if the caller or a test has a transaction open on it.
            if one not in in_use and not one.in_atomic_block:
                one.close_if_unusable_or_obsolete()

    release()
    try:
        yield
    finally:
        release()


def _connections() -> list[Any]:
    db, conf = sys.modules.get("django.db"), sys.modules.get("django.conf")
    if db is None or conf is None or not conf.settings.configured:
        return []
    return list(db.connections.all(initialized_only=True))

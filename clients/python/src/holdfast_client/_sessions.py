"""Hides Holdfast's own transaction control from the hooks of a SQLAlchemy session.

Only `begin_nested` restores a session's objects after a rollback to a savepoint. But SQLAlchemy runs
`after_commit` when that savepoint is released, so the application's hook would fire before the real
commit. Each function here takes the synchronous `Session`.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from typing import Any

COMMIT_HOOKS = ("before_commit", "after_commit")
TRANSACTION_HOOKS = (
    *COMMIT_HOOKS,
    *("after_begin", "after_rollback", "after_soft_rollback"),
    *("after_transaction_create", "after_transaction_end"),
)


@contextmanager
def muted(session: Any, hooks: tuple[str, ...]) -> Iterator[None]:
    dispatch = session.dispatch
    session.dispatch = _Muted(dispatch, hooks)
    try:
        yield
    finally:
        session.dispatch = dispatch


def mark_commit_hooks(session: Any) -> Callable[[], None]:
    """Returns a function that discards the commit hooks added after this call, for a savepoint's rollback.

    Django does the same with `on_commit`. Here, a hook is a listener on this session, or an item appended
    to a list in `session.info`. The items stay until the commit begins, because the hooks of a rollback
    may need them.
    """
    root = session.get_transaction()
    listeners = {hook: list(getattr(session.dispatch, hook).listeners) for hook in COMMIT_HOOKS}
    lengths = {key: len(value) for key, value in session.info.items() if isinstance(value, list)}

    def drop() -> None:
        for hook, before in listeners.items():
            present = getattr(session.dispatch, hook).listeners
            for listener in [one for one in present if one not in before]:
                present.remove(listener)
        lists = [(key, value) for key, value in session.info.items() if isinstance(value, list)]
        items = [(value, item) for key, value in lists for item in value[lengths.get(key, 0) :]]

        def drop_items(_: object) -> None:
            for value, item in items if session.get_transaction() is root else ():
                with suppress(ValueError):
                    value.remove(item)

        if items:
            import_module("sqlalchemy.event").listen(
                session, "before_commit", drop_items, once=True, insert=True
            )

    return drop


class _Muted:
    def __init__(self, dispatch: object, hooks: tuple[str, ...]) -> None:
        self._dispatch, self._hooks = dispatch, hooks

    def __getattr__(self, name: str) -> Any:
        return (lambda *_: None) if name in self._hooks else getattr(self._dispatch, name)

"""Lends a connection to the application's function for one transaction.

The function can return while tasks that it started are still running. If one branch of `asyncio.gather`
fails, the others go on. By then a pool may have handed the connection to another call, whose transaction
would commit their writes. So the function gets a proxy (a *stand-in*) for the connection, and for every
cursor, statement or session that it derives from it.

| state | begins | the stand-ins work for |
| --- | --- | --- |
| lent | when the function is called | every task and thread |
| recalled | when it has returned or raised | the call's own task, which runs the commit hooks |
| ended | after the transaction | nobody |

The recall waits for the statements in flight, and rolls back the nested transactions that are still open.
"""

import inspect
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import cache, lru_cache
from importlib import import_module
from types import AsyncGeneratorType, BuiltinMethodType, GeneratorType, MethodType
from typing import Any, Literal

from ._coroutines import InFlight, current_runner, settle
from ._driver_errors import is_from, is_read_only, packages_of, refusal_in, store_error
from .errors import TransactionStateError, UnsupportedError

_LIBRARIES = ("django", "sqlalchemy", "psycopg", "psycopg2", "asyncpg", "sqlite3")
# A database library's object is assumed to send statements if its class has one of these methods.
_SENDS = ("execute", "commit", "fetchrow", "with_session", "write_row", "__aiter__")
# The methods of a connection or a session that end its transaction.
_ENDS = ("commit", "rollback", "close", "aclose", "reset", "executescript", "__enter__", "__aenter__")
_PROTOCOLS = ("__iter__", "__next__", "__aiter__", "__anext__", "__contains__", "__getitem__")
_PSYCOPG2_SENDS = ("execute", "executemany", "callproc", "copy_from", "copy_to", "copy_expert")


class Loan:
    def __init__(self, is_async: bool) -> None:
        self._is_async = is_async
        self._state: Literal["lent", "recalled", "ended"] = "lent"
        self._owner = current_runner()
        self._in_flight = InFlight()
        self._stand_ins: dict[int, Any] = {}
        self.open_blocks: dict[int, Callable[..., object]] = {}
        """The `__exit__` of each context manager that the function has entered and not left."""
        self.refusal: BaseException | None = None
        """The error of a write that this database has refused. The call fails even if it was caught."""
        self.has_work_failed = False

    @property
    def is_lent(self) -> bool:
        return self._state == "lent"

    def lend(self, value: Any) -> Any:
        """Returns the cached stand-in for a value that can send statements, and other values unchanged."""
        if id(value) not in self._stand_ins and _can_send(value):
            self._stand_ins[id(value)] = _stand_in_for(value, self)
        return self._stand_ins.get(id(value), value)

    async def work_ended(self, has_failed: bool) -> None:
        self._state = "recalled"
        self.has_work_failed = has_failed
        if self._in_flight.is_busy:
            await self._in_flight.drained(self._is_async)
        while self.open_blocks:
            error = _too_late()
            with suppress(Exception):  # a broken transaction fails at Holdfast's next statement
                await settle(self.open_blocks.popitem()[1](type(error), error, None))
        if self.refusal is not None:
            raise store_error("STORE_UNAVAILABLE") from self.refusal

    def end(self) -> None:
        self._state = "ended"
        self._stand_ins.clear()

    def use(self) -> _Use:
        """Surrounds a use of the connection, which fails if it comes too late."""
        return _Use(self, holds=True, notes=True)

    def hold(self) -> _Use:
        return _Use(self, holds=True, notes=False)

    def noting_refusals(self) -> _Use:
        return _Use(self, holds=False, notes=True)

    def call(self, stand_in: Any, name: str, *args: Any, **kwargs: Any) -> Any:
        target = stand_in._holdfast_target
        if name in _ENDS and _is_connection(target):
            raise UnsupportedError(
                f"{name} would end the transaction, which Holdfast commits; raise an error to roll back,"
                " or use a nested transaction"
            )
        with self.use():
            result = getattr(target, name)(*map(target_of, args), **kwargs)
            if inspect.iscoroutine(result) or name == "__anext__":
                return self.awaited(stand_in, result)
            return self._derived(stand_in, result)

    async def awaited(self, stand_in: Any, pending: Awaitable[Any]) -> Any:
        """Awaits `pending`. Checks the loan again first, because a coroutine can start much later."""
        try:
            with self.use():
                return self._derived(stand_in, await pending)
        finally:
            if inspect.iscoroutine(pending):
                pending.close()

    def _derived(self, stand_in: Any, result: Any) -> Any:
        if result is stand_in._holdfast_target:
            return stand_in
        if _is_connection(result):
            return self.lend(result)
        return _stand_in_for(result, self) if _can_send(result) else result


class _Use:
    def __init__(self, loan: Loan, *, holds: bool, notes: bool) -> None:
        self._loan, self._holds, self._notes = loan, holds, notes

    def __enter__(self) -> None:
        loan = self._loan
        # SQLite may have rolled back, so another write could commit by itself.
        if self._notes and loan.refusal is not None and loan.is_lent and is_from(loan.refusal, "sqlite3"):
            raise store_error("STORE_UNAVAILABLE") from loan.refusal
        if self._holds:
            # Count first, so that a recall in another thread either waits for this use or rejects it.
            loan._in_flight.__enter__()
            if loan._state != "lent" and (loan._state == "ended" or current_runner() != loan._owner):
                loan._in_flight.__exit__()
                raise _too_late()

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        # A read-only server rejects Holdfast's record before the function runs.
        if self._notes and isinstance(error, Exception) and not is_read_only(error):
            self._loan.refusal = self._loan.refusal or refusal_in(error)
        if self._holds:
            self._loan._in_flight.__exit__()


def target_of(value: Any) -> Any:
    return value._holdfast_target if isinstance(value, _StandIn) else value


def in_use(given: object) -> AbstractContextManager[None]:
    """Marks a lent connection or cursor as in use during a Holdfast call, so that a recall waits."""
    loan: Loan | None = getattr(given, "_holdfast_loan", None)
    return nullcontext() if loan is None else loan.hold()


class _StandIn:
    """Behaves like its target in `isinstance`, in comparisons and as a dictionary key."""

    _holdfast_target: Any
    _holdfast_loan: Loan

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return self._holdfast_target.__class__

    def __getattr__(self, name: str) -> Any:
        loan, value = self._holdfast_loan, getattr(self._holdfast_target, name)
        if name == "cursor" and is_from(self._holdfast_target, "psycopg2"):
            return lambda *args, **kwargs: _psycopg2_cursor(self, *args, **kwargs)
        if not isinstance(value, (MethodType, BuiltinMethodType)):
            return loan.lend(value)

        def method(*args: Any, **kwargs: Any) -> Any:
            return loan.call(self, name, *args, **kwargs)

        async def async_method(*args: Any, **kwargs: Any) -> Any:
            return await method(*args, **kwargs)

        return async_method if _is_async(getattr(value, "__func__", None)) else method

    def __setattr__(self, name: str, value: object) -> None:
        with self._holdfast_loan.use():
            setattr(self._holdfast_target, name, value)

    def __eq__(self, other: object) -> bool:
        return bool(self._holdfast_target == target_of(other))

    def __hash__(self) -> int:
        return hash(self._holdfast_target)

    def __repr__(self) -> str:
        return repr(self._holdfast_target)

    def __str__(self) -> str:
        return str(self._holdfast_target)


class _Block(_StandIn):
    def __enter__(self) -> Any:
        loan = self._holdfast_loan
        with loan.use():
            entered = loan.call(self, "__enter__")
            loan.open_blocks[id(self)] = self._holdfast_target.__exit__
        return entered

    def __exit__(self, *error: Any) -> Any:
        with self._holdfast_loan.use():
            self._holdfast_loan.open_blocks.pop(id(self), None)
            return self._holdfast_target.__exit__(*error)


class _AsyncBlock(_StandIn):
    async def __aenter__(self) -> Any:
        loan = self._holdfast_loan
        with loan.use():
            entered = await loan.call(self, "__aenter__")
            loan.open_blocks[id(self)] = self._holdfast_target.__aexit__
        return entered

    async def __aexit__(self, *error: Any) -> Any:
        with self._holdfast_loan.use():
            self._holdfast_loan.open_blocks.pop(id(self), None)
            return await self._holdfast_target.__aexit__(*error)


class _Awaitable(_StandIn):
    def __await__(self) -> Any:
        return self._holdfast_loan.awaited(self, self._holdfast_target).__await__()


def _stand_in_for(target: Any, loan: Loan) -> Any:
    stand_in: Any = object.__new__(_class_for(target.__class__))
    vars(stand_in).update(_holdfast_target=target, _holdfast_loan=loan)
    return stand_in


@cache
def _class_for(kind: Any) -> type:
    """Creates the stand-in class for `kind`.

    Special methods such as `__iter__` must be defined on it, because Python bypasses `__getattr__` for
    them.
    """

    def forward(name: str) -> Any:
        return lambda self, *args: self._holdfast_loan.call(self, name, *args)

    mixins = {"__enter__": _Block, "__aenter__": _AsyncBlock, "__await__": _Awaitable}
    bases = [mixin for name, mixin in mixins.items() if hasattr(kind, name)]
    methods = {name: forward(name) for name in _PROTOCOLS if hasattr(kind, name)}
    stand_in_class = type(kind.__name__, (*bases, _StandIn), methods)
    if any(base.__module__.startswith("sqlalchemy.") for base in kind.__mro__):
        _make_inspectable(stand_in_class, kind)
    return stand_in_class


def _make_inspectable(stand_in_class: type, kind: type) -> None:
    """Makes `sqlalchemy.inspect` accept a stand-in, by adding its class to SQLAlchemy's private registry."""
    registry = getattr(import_module("sqlalchemy.inspection"), "_registrars", {})
    inspector = next((registry[base] for base in kind.__mro__ if base in registry), None)
    if inspector is not None:
        registry[stand_in_class] = inspector


_is_async = lru_cache(1_000)(inspect.iscoroutinefunction)


def _can_send(value: Any) -> bool:
    """The class of Django's proxy lacks the members of a connection."""
    return _role_of(value.__class__) is not None or (
        type(value).__name__ == "ConnectionProxy" and is_from(value, "django")
    )


def _is_connection(value: Any) -> bool:
    return _role_of(value.__class__) == "connection"


@lru_cache(1_000)
def _role_of(kind: Any) -> Literal["connection", "sender"] | None:
    def has(*names: str) -> bool:
        return any(hasattr(kind, name) for name in names)

    if kind in (GeneratorType, AsyncGeneratorType) or kind.__module__ == "contextlib":
        return "sender"
    if packages_of(kind).isdisjoint(_LIBRARIES) or has("__mapper__") or not has(*_SENDS):
        return None
    return "connection" if has("cursor", "begin_nested") and has("commit", "transaction") else "sender"


def _psycopg2_cursor(stand_in: Any, name: Any = None, cursor_factory: Any = None, **options: Any) -> Any:
    """Returns a real cursor whose methods check the loan.

    A stand-in would not work, because psycopg2's C functions, such as `quote_ident`, reject it.
    """
    connection, loan = stand_in._holdfast_target, stand_in._holdfast_loan
    with loan.use():
        factory = cursor_factory or connection.cursor_factory or connection.cursor().__class__
        cursor = connection.cursor(name, cursor_factory=_psycopg2_class_for(factory), **options)
    cursor._holdfast_loan = loan
    return cursor


@cache
def _psycopg2_class_for(factory: Any) -> type:
    def guarded(name: str) -> Any:
        def method(self: Any, *args: Any, **kwargs: Any) -> Any:
            with self._holdfast_loan.use():
                return getattr(factory, name)(self, *args, **kwargs)

        return method

    return type(factory.__name__, (factory,), {name: guarded(name) for name in _PSYCOPG2_SENDS})


def _too_late() -> TransactionStateError:
    return TransactionStateError(
        "the connection was lent to a function that has finished; wait for all its tasks and threads before"
        " it returns or raises, for example with asyncio.TaskGroup"
    )

"""Lets the synchronous and the asynchronous API share their code.

All logic is written as coroutines. With a synchronous connection they never suspend, so `run_blocking` can
run them to their end without an event loop.
"""

import asyncio
import inspect
import threading
import time
from collections.abc import Coroutine, Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, contextmanager
from typing import Any, cast

from ._checks import invalid

_PLAIN = frozenset([type(None), bool, int, str, list, dict])


def run_blocking[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    coroutine.close()
    raise invalid("holdfast_client", "an asynchronous object was passed to the synchronous API")


@contextmanager
def blocking_block[T](manager: AbstractAsyncContextManager[T]) -> Iterator[T]:
    """Like `run_blocking`, for a context manager that does not suppress errors."""
    entered = run_blocking(manager.__aenter__())
    try:
        yield entered
    except BaseException as error:
        run_blocking(manager.__aexit__(type(error), error, error.__traceback__))
        raise
    run_blocking(manager.__aexit__(None, None, None))


async def settle(value: Any) -> Any:
    """Awaits `value` if it is awaitable. For methods that are asynchronous only in some libraries."""
    return await value if type(value) not in _PLAIN and inspect.isawaitable(value) else value


async def enter(stack: AsyncExitStack, manager: Any, is_async: bool) -> Any:
    return await stack.enter_async_context(manager) if is_async else stack.enter_context(manager)


async def sleep(seconds: float, is_async: bool) -> None:
    if is_async:
        await asyncio.sleep(seconds)
    else:
        time.sleep(seconds)


def current_runner() -> object:
    """Returns the current task, or without an event loop the id of the thread."""
    return threading.get_ident() if asyncio._get_running_loop() is None else asyncio.current_task()


class InFlight:
    """Counts the operations that tasks or threads are running, each in a `with` block."""

    def __init__(self) -> None:
        self._tokens: list[None] = []

    @property
    def is_busy(self) -> bool:
        return bool(self._tokens)

    def __enter__(self) -> None:
        self._tokens.append(None)  # unlike `+=`, this is atomic

    def __exit__(self, *_: object) -> None:
        self._tokens.pop()

    async def drained(self, is_async: bool) -> None:
        while self.is_busy:
            await sleep(0.002, is_async)


async def finish(result: Any, is_async: bool) -> Any:
    """Returns the result of the application's callback.

    Raises an error for a generator, or for a coroutine that cannot be awaited here. The callback's code has
    not run in that case, so the work must not count as done.
    """
    if is_async:
        result = await settle(result)
    if type(result) in _PLAIN:
        return result
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result):
        raise invalid(
            "the function", "is asynchronous or lacks an await; use holdfast_client.aio or AsyncClient"
        )
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise invalid("the function", "must not be a generator")
    return result

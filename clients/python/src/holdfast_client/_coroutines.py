"""Lets the synchronous and the asynchronous API share their code.

All logic is written as coroutines. With a synchronous connection they never suspend, so `run_blocking` can
run them to their end without an event loop.
"""

import asyncio
import inspect
import threading
import time
from collections.abc import Coroutine, Iterator
from contextlib import AsyncExitStack, contextmanager
from typing import Any, cast

from ._checks import invalid


def run_blocking[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    coroutine.close()
    raise invalid("holdfast_client", "an asynchronous object was passed to the synchronous API")


async def settle(value: Any) -> Any:
    """Awaits `value` if it is awaitable. For methods that are asynchronous only in some libraries."""
    return await value if inspect.isawaitable(value) else value


async def enter(stack: AsyncExitStack, manager: Any, is_async: bool) -> Any:
    return await stack.enter_async_context(manager) if is_async else stack.enter_context(manager)


async def sleep(seconds: float, is_async: bool) -> None:
    if is_async:
        await asyncio.sleep(seconds)
    else:
        time.sleep(seconds)


def current_runner() -> object:
    """Returns the current task, or without an event loop the id of the thread."""
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.get_ident()


class InFlight:
    """Counts the operations that tasks or threads are running."""

    def __init__(self) -> None:
        self._tokens: set[object] = set()

    @property
    def is_busy(self) -> bool:
        return bool(self._tokens)

    @contextmanager
    def count(self) -> Iterator[None]:
        self._tokens.add(token := object())
        try:
            yield
        finally:
            self._tokens.remove(token)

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
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result):
        raise invalid(
            "the function", "is asynchronous or lacks an await; use holdfast_client.aio or AsyncClient"
        )
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise invalid("the function", "must not be a generator")
    return result

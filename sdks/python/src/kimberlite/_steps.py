"""Work that the synchronous and the asyncio client share, and run step by step in their own ways.

The work is a coroutine that awaits each step: an operation of the library, or a function that
blocks. The synchronous client's steps have ended when they are awaited, so its coroutines never
wait for a loop.
"""

from __future__ import annotations

from collections.abc import Coroutine
from contextlib import closing
from typing import Any, Callable, Protocol, TypeVar

from kimberlite._completions import Operation
from kimberlite._queues import run

T = TypeVar("T")


class RunStep(Protocol):
    """How a client runs one step."""

    async def __call__(self, step: Operation[T] | Callable[[], T], /) -> T:
        """Returns the step's result."""
        ...


async def step_here(step: Operation[T] | Callable[[], T], /) -> T:
    """Runs a step on this thread."""
    return step() if callable(step) else run(step)


def finish(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine whose steps are all run by ``step_here``."""
    with closing(work):
        try:
            work.send(None)
        except StopIteration as end:
            result: T = end.value
            return result
    raise RuntimeError("a step waits for an event loop")


async def in_thread(work: Callable[[], T], stop: Callable[[], object] | None = None) -> T:
    """Runs blocking work on another thread.

    If the task is cancelled, this stops the work and waits until it has ended, so that nothing
    continues after the caller's await.
    """
    # Imported here, because programs without asyncio import this module too.
    import asyncio

    future = asyncio.get_running_loop().run_in_executor(None, work)
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        if stop is not None:
            stop()
        while not future.done():
            try:
                await asyncio.wait([future])
            except asyncio.CancelledError:
                continue
        if not future.cancelled():
            # Retrieves the exception, so that the loop does not report it as unhandled.
            future.exception()
        raise


__all__ = ["RunStep", "finish", "in_thread", "step_here"]

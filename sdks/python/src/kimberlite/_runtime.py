"""What only the blocking client needs. ``_async_runtime`` is its counterpart for asyncio."""

from __future__ import annotations

from collections.abc import AsyncIterable, Iterator
from itertools import chain
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Callable, Self, TypeVar, cast

from kimberlite import _operations as operations
from kimberlite._callback_results import failure_of, signal_in
from kimberlite._chunks import chunks
from kimberlite._handles import AnyClient
from kimberlite._queues import Fetcher, StoppedError, run
from kimberlite._steps import finish, step_here

if TYPE_CHECKING:
    from kimberlite._completions import Operation

T = TypeVar("T")


class Queue:
    """Waits on the calling thread, with the methods of an event loop's queue."""

    run = staticmethod(run)
    step = staticmethod(step_here)
    finish = staticmethod(finish)
    fetcher = Fetcher
    # Threads are preempted. Workers ask for each event, and this returns False without Python code.
    must_yield = bool

    def checkpoint(self) -> None:
        """Does nothing, because threads are preempted."""

    def release(self) -> None:
        """Does nothing, because all clients share the queues."""

    def notify(self, callback: Callable[[T], object], value: T) -> None:
        """Calls a function of the user."""
        try:
            callback(value)
        except (StopIteration, StopAsyncIteration) as error:
            # The consuming loop would mistake these for the end of its events.
            raise RuntimeError(f"the callback raised {type(error).__name__}") from error


class ClientBase(AnyClient):
    """Creates a blocking client."""

    _queue = Queue()

    def __init__(self, handle: int, tenant_id: int) -> None:
        """Use ``Client.connect`` instead."""
        if not isinstance(handle, int):
            raise TypeError("use Client.connect(addresses, tenant_id) to create a client")
        super().__init__(handle, tenant_id)

    @classmethod
    def _connect(cls, options: operations.Options, tenant_id: int) -> Self:
        return run(operations.connect(options, lambda handle: cls(handle, tenant_id)))

    def _check_source(self, source: object) -> None:
        if isinstance(source, AsyncIterable):
            raise TypeError("source yields its events asynchronously; use an AsyncClient")


class _Items(chain):  # type: ignore[type-arg]  # pyright: ignore[reportMissingTypeArgument]
    """An iterator that can be closed."""

    close: Callable[[], None]


def iterate(
    _queue: Queue, offer: Callable[[], Iterator[Any] | None], stop: Callable[[], None]
) -> Iterator[Any]:
    """Iterates over offered items. Like a generator, the iterator has ``close``.

    ``stop`` is called by ``close``, and must withdraw the current offer.
    """
    running = [(offer, stop)]

    def fetch() -> Iterator[Any] | None:
        # Another thread may close the iterator at any point, including during the wait.
        for wait, _ in running:
            items = wait()
            return items if running else None
        return None

    def close() -> None:
        if running:
            running.pop()[1]()

    iterator = cast("_Items", chunks(fetch, _Items))
    iterator.close = close
    return iterator


class Callbacks:
    """Runs a worker's callbacks on the calling thread, where nothing can interrupt them."""

    is_cancelled = bool
    """Returns False, without running Python code."""

    def supervise(self, work: Callable[[], None]) -> None:
        """Runs the worker's loop."""
        work()

    def complete(
        self, _timeout_ms: int, function: Callable[[Any], object], argument: object
    ) -> Exception | None:
        """Runs a function of the user to its end; returns its exception or signal, if any."""
        try:
            result = function(argument)
        except BaseException as error:
            return failure_of(error)
        if result is None:
            return None
        if hasattr(result, "__await__"):
            if isinstance(result, CoroutineType):
                result.close()
            raise TypeError("a callback returned an awaitable; use an AsyncClient")
        return signal_in(result)


def run_until(queue: Queue, operation: Operation[T], stopped: Callable[[], bool]) -> T | None:
    """Runs an operation; cancels it and returns None if ``stopped`` becomes true first."""
    operation.stopped = stopped
    try:
        return queue.run(operation)
    except StoppedError:
        return None

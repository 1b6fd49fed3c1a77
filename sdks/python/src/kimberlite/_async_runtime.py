"""What only the asyncio client needs. ``_runtime`` is its blocking counterpart."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Iterator
from contextlib import suppress
from math import ceil
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Callable, Self, TypeVar, cast

from kimberlite import _operations as operations
from kimberlite._callback_results import failure_of, signal_in
from kimberlite._chunks import NOTHING
from kimberlite._clock import now
from kimberlite._generated_abi import FOREVER
from kimberlite._handles import AnyClient
from kimberlite._loops import LoopQueue, loop_queue, sleep

if TYPE_CHECKING:
    from kimberlite._completions import Operation

T = TypeVar("T")

AsyncQueue = LoopQueue


class AsyncClientBase(AnyClient):
    """Ties a client to the queue of its event loop."""

    def __init__(self, queue: LoopQueue, handle: int, tenant_id: int) -> None:
        """Use ``AsyncClient.connect`` instead."""
        if not isinstance(queue, LoopQueue):
            raise TypeError(
                "use await AsyncClient.connect(addresses, tenant_id) to create a client"
            )
        self._queue = queue
        super().__init__(handle, tenant_id)

    @classmethod
    async def _connect(cls, options: operations.Options, tenant_id: int) -> Self:
        queue = loop_queue()
        queue.users += 1
        try:
            return await queue.run(
                operations.connect(options, lambda handle: cls(queue, handle, tenant_id))
            )
        except BaseException:
            queue.release()
            raise

    def _check_source(self, source: object) -> None:
        """Accepts every source of an import."""

    def __del__(self, *_: Any) -> None:
        if not self._closed and self._acting is None:
            self._queue.release_from_anywhere()
        super().__del__()


class _Items(AsyncGenerator[Any, None]):
    """Iterates over offered items. Unlike a generator, it continues after a cancellation."""

    def __init__(
        self,
        queue: LoopQueue,
        offer: Callable[[], Awaitable[Iterator[Any] | None]],
        stop: Callable[[], None],
    ) -> None:
        self._must_yield = queue.must_yield
        self._running = [(offer, stop)]
        self._items = NOTHING

    async def __anext__(self) -> Any:
        if not self._must_yield():
            for item in self._items:
                return item
        while self._running:
            items = await self._running[0][0]()
            if items is None or not self._running:
                break
            self._items = items
            for item in items:
                return item
        raise StopAsyncIteration

    async def asend(self, value: None) -> Any:
        return await self.__anext__()

    async def athrow(self, typ: Any, val: Any = None, tb: Any = None) -> Any:
        self._items = NOTHING
        if self._running:
            self._running.pop()[1]()
        raise typ if val is None else val


iterate = _Items


class AsyncCallbacks:
    """Runs a worker's callbacks in a separate task.

    Only this tells the cancellation of the worker from that of a deadline or inside a callback.
    """

    _task: asyncio.Task[BaseException | None]

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._ended: asyncio.Future[None] = self._loop.create_future()
        self.is_cancelled: Callable[[], bool] = self._ended.cancelled
        """Returns whether the worker's own task was cancelled."""
        self._is_overdue = False
        # The deadline of the running handler. One task watches those of successive calls.
        self._deadline_s: float | None = None
        self._watcher: asyncio.Task[None] | None = None

    async def supervise(self, work: Callable[[], Awaitable[None]]) -> None:
        """Runs the worker's loop, and waits for its end even after a cancellation."""

        async def guarded() -> BaseException | None:
            try:
                await work()
            except (KeyboardInterrupt, SystemExit) as error:
                # These would stop the event loop before the worker has left its group.
                return error
            return None

        def end(_: object) -> None:
            if self._watcher is not None:
                self._watcher.cancel()
            if not self._ended.done():
                self._ended.set_result(None)

        self._task = self._loop.create_task(guarded())
        self._task.add_done_callback(end)
        try:
            await self._ended
        except asyncio.CancelledError:
            self._task.cancel()
            with suppress(asyncio.CancelledError):
                await self._task
            raise
        if (fatal := self._task.result()) is not None:
            raise fatal

    async def complete(
        self, timeout_ms: int, function: Callable[[Any], Any], argument: object
    ) -> Exception | None:
        """Runs a function of the user to its end; returns its exception or signal, if any."""
        if timeout_ms:
            self._deadline_s = now() + timeout_ms / 1000
            if self._watcher is None or self._watcher.done():
                self._watcher = self._loop.create_task(self._watch())
        try:
            result = function(argument)
            if result is not None and hasattr(result, "__await__"):
                result = await result
            if result is None:
                return None
            # A coroutine may return its last call without awaiting it.
            while isinstance(result, CoroutineType) or asyncio.isfuture(result):
                result = await cast("Awaitable[Any]", result)
        except BaseException as error:
            if self._is_overdue and isinstance(error, asyncio.CancelledError):
                overdue = TimeoutError(f"the handler exceeded handler_timeout_ms ({timeout_ms})")
                overdue.__cause__ = error
                return overdue
            return failure_of(error)
        finally:
            self._deadline_s = None
            if self._is_overdue:
                self._task.uncancel()
            self._is_overdue = False
        return signal_in(result)

    async def _watch(self) -> None:
        # An eager task starts while the worker's task is still running.
        await asyncio.sleep(0)
        while self._deadline_s is not None:
            if (left_s := self._deadline_s - now()) <= 0:
                # The task is suspended inside the handler, so this cannot cancel another call.
                self._is_overdue = True
                self._task.cancel()
                return
            await sleep(min(ceil(left_s * 1000), FOREVER))


async def run_until(
    queue: LoopQueue, operation: Operation[T], stopped: Callable[[], bool]
) -> T | None:
    """Runs an operation; cancels it and returns None if ``stopped`` becomes true first."""

    async def watch() -> None:
        while not stopped():
            await sleep(100)

    if stopped():
        return None
    task, watcher = asyncio.create_task(queue.run(operation)), asyncio.create_task(watch())
    try:
        await asyncio.wait([task, watcher], return_when=asyncio.FIRST_COMPLETED)
        return task.result() if task.done() else watcher.result()
    finally:
        task.cancel()
        watcher.cancel()

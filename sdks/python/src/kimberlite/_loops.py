"""Runs the library's operations on event loops, with one queue for each loop."""

from __future__ import annotations

import asyncio
import atexit
import ctypes
import itertools
import weakref
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any, Callable, Final, TypeVar

from kimberlite._buffers import BatchBuffer
from kimberlite._clock import now, pause
from kimberlite._completions import Completion, Operation, cancel, queue_poll
from kimberlite._forks import this_process
from kimberlite._generated import ClosedError, ForkedError
from kimberlite._interpreters import IS_SUBINTERPRETER
from kimberlite._native import check, quick, waiting
from kimberlite._steps import in_thread

T = TypeVar("T")

_BATCH: Final = 64
# For how long calls that end at once may keep other tasks waiting.
_TURN_S: Final = 0.001

_WAKE = ctypes.CFUNCTYPE(None, ctypes.c_void_p)


class _Call:
    """A submitted operation. It keeps the completion even if the waiting tasks are cancelled."""

    __slots__ = ("abandoned", "completion", "identifier", "operation", "waiters")

    def __init__(self, operation: Operation[Any]) -> None:
        self.operation = operation
        self.identifier = 0
        self.abandoned = False
        self.completion: Completion | None = None
        self.waiters: list[asyncio.Future[None]] = []

    async def completed(self, loop: asyncio.AbstractEventLoop) -> Completion:
        """Waits for the completion."""
        while self.completion is None:
            waiter = loop.create_future()
            self.waiters.append(waiter)
            try:
                await waiter
            finally:
                self.waiters.remove(waiter)
        return self.completion

    def complete(self, completion: Completion) -> None:
        """Stores the completion and wakes the waiting tasks."""
        self.completion = completion
        if self.abandoned:
            completion.free()
        for waiter in self.waiters:
            if not (waiter.done() or waiter.get_loop().is_closed()):
                waiter.set_result(None)

    def abandon(self) -> None:
        """Frees the completion, now or when it arrives."""
        self.abandoned = True
        if self.completion is None:
            cancel(self.identifier)
        else:
            self.operation.abandon(self.completion)


class LoopQueue:
    """The completion queue of one event loop, whose readable descriptor finishes futures.

    Only the loop's thread may use it, except for ``release_from_anywhere``. A forked child must
    leave the loop alone, because it shares the loop's selector and wakeup socket with its parent.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._handle = ctypes.c_void_p()
        self.process = this_process()
        self._loop = loop
        self._fd = -1
        self._wake: Any = None
        self._tags = itertools.count(1)
        self._pending: dict[int, _Call] = {}
        self._closing = False
        self._buffer = (Completion * _BATCH)()
        # Indexing the array would create an object each time.
        self._entries = list(self._buffer)
        self._count = ctypes.c_size_t()
        self._operation = ctypes.c_uint64()
        self._detail = ctypes.c_void_p()
        self._detail_ref = ctypes.byref(self._detail)
        at = ctypes.addressof
        self._outputs = at(self._operation), at(self._detail)
        self._poll = at(self._buffer), _BATCH, 0, at(self._count), at(self._detail)
        self._turn_ends = 0.0
        self.users = 0
        """The number of open clients and pauses on the loop."""
        watched = _can_watch(loop)
        if IS_SUBINTERPRETER and not watched:
            raise RuntimeError(
                "in a subinterpreter, the library cannot wake this event loop; use an"
                " asyncio.SelectorEventLoop"
            )
        self._check(quick.kmb_queue_new(watched, ctypes.byref(self._handle), self._detail_ref))
        # Each submission takes what has ended with it, so that needs no signal.
        self._check(quick.kmb_queue_set_quiet(self._handle, True, self._detail_ref))
        if watched:
            self._watch()
        else:
            self._be_called()

    def _check(self, code: int) -> None:
        check(code, self._detail)

    def _watch(self) -> None:
        fd = ctypes.c_int32()
        # Polls then read the responses on this thread, without a handoff from an I/O thread.
        self._check(quick.kmb_queue_loop_fd(self._handle, ctypes.byref(fd), self._detail_ref))
        self._fd = fd.value
        self._loop.add_reader(self._fd, self._woken)

    def _be_called(self) -> None:
        """Has the library call back, for a loop that cannot watch descriptors."""
        # A weak reference, so that an abandoned loop that was never closed can be collected.
        this = weakref.ref(self)

        def woken(_user_data: int | None) -> None:
            queue = this()
            if queue is not None:
                queue._wake_loop()

        self._wake = _WAKE(woken)
        callback = ctypes.cast(self._wake, ctypes.c_void_p)
        self._check(quick.kmb_submit_callback(self._handle, callback, None, self._detail_ref))

    def _wake_loop(self) -> None:
        try:
            self._loop.call_soon_threadsafe(self._woken)
        except RuntimeError:
            return  # The loop has been closed, so no task is waiting.

    @property
    def closed(self) -> bool:
        """Whether the queue is closed, which happens with the last client of its loop."""
        return not self._handle

    def _check_loop(self) -> None:
        if self.process.is_parent:
            raise ForkedError("this AsyncClient belongs to the parent process; connect a new one")
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError(
                "this AsyncClient belongs to another event loop; connect one on each loop"
            )

    def must_yield(self) -> bool:
        """Whether the running task has used up its turn, or was cancelled while it ran."""
        # asyncio has no public way to see a cancellation that is not yet delivered.
        return now() > self._turn_ends or getattr(
            asyncio.current_task(self._loop), "_must_cancel", False
        )

    async def checkpoint(self) -> None:
        """Lets timeouts, cancellation and other tasks take effect in a loop that never waits."""
        self._check_loop()
        if self.must_yield():
            try:
                await asyncio.sleep(0)
            finally:
                self._turn_ends = now() + _TURN_S

    def submit(self, operation: Operation[Any]) -> _Call:
        """Starts an operation."""
        self._check_loop()
        if not self._handle:
            raise ClosedError("the client is closed")
        tag, call = next(self._tags), _Call(operation)
        code = operation.function(
            operation.target, self._handle.value, *operation.arguments, tag, *self._outputs
        )
        if code:
            self._check(code)
        call.identifier = self._operation.value
        self._pending[tag] = call
        # Many calls on an embedded database have ended already.
        self._drain()
        return call

    async def run(self, operation: Operation[T]) -> T:
        """Runs an operation and awaits its value; cancelling the task cancels it in the library."""
        if operation.known is not None:
            return operation.known
        call = self.submit(operation)
        try:
            if call.completion is not None and self.must_yield():
                await self.checkpoint()
            return operation.finish(call.completion or await call.completed(self._loop))
        except BaseException as error:
            if operation.is_write and isinstance(error, asyncio.CancelledError):
                # The library responds to this without waiting for the server.
                cancel(call.identifier)
                if not self.process.is_current:
                    self._fail_pending(ForkedError.code)
                while call.completion is None:
                    with suppress(asyncio.CancelledError):
                        await call.completed(self._loop)
            call.abandon()
            operation.annotate(error)
            raise

    async def step(self, step: Operation[T] | Callable[[], T], /) -> T:
        """Runs one step of an import or export."""
        return await (in_thread(step) if callable(step) else self.run(step))

    async def finish(self, work: Awaitable[T]) -> T:
        """Runs an import or export."""
        return await work

    async def notify(self, callback: Callable[[T], object], value: T) -> None:
        """Calls a function of the user, which may be a coroutine function."""
        try:
            if asyncio.iscoroutine(result := callback(value)):
                await result
        except (StopIteration, StopAsyncIteration) as error:
            # The consuming loop would mistake these for the end of its events.
            raise RuntimeError(f"the callback raised {type(error).__name__}") from error

    def fetcher(self, buffer: BatchBuffer) -> AsyncFetcher:
        """Returns the object that fills a buffer on this loop."""
        return AsyncFetcher(self, self._loop, buffer)

    def _woken(self) -> None:
        # The loop is running its callbacks, so the tasks that resume need not yield again at once.
        self._turn_ends = now() + _TURN_S
        if self.process.is_parent:
            self._fail_pending(ForkedError.code)
        else:
            self._drain()

    def _drain(self) -> None:
        while handle := self._handle.value:
            code = queue_poll(handle, *self._poll)
            if code:
                self._check(code)
            count = self._count.value
            for entry in self._entries[:count]:
                self._take(Completion.from_buffer_copy(entry))
            if count < _BATCH:
                break
        if self._closing:
            self._close_if_unused()

    def _take(self, completion: Completion) -> None:
        call = self._pending.pop(completion.tag, None)
        if call is None:
            completion.free()
        else:
            call.complete(completion)

    def release(self) -> None:
        """Unregisters a client; the last one closes the queue."""
        if self.process.is_current:
            self.users -= 1
            self._close_if_unused()

    def _close_if_unused(self) -> None:
        self._closing = self.users <= 0
        # The completion of a write has the key that its caller needs.
        if self._closing and not any(call.operation.is_write for call in self._pending.values()):
            self._closing = False
            self._close()

    def release_from_anywhere(self) -> None:
        """Calls ``release`` for finalizers, which may run on any thread and at any point."""
        if not self.process.is_current:
            return
        try:
            self._loop.call_soon_threadsafe(self.release)
        except RuntimeError:
            self._close()  # The loop is closed and runs nothing any more.

    def _close(self) -> None:
        """Stops watching and frees the queue; calls that still wait fail with ClosedError."""
        if _loops.get(self._loop) is self:
            del _loops[self._loop]
        if self._fd >= 0 and not self._loop.is_closed():
            self._loop.remove_reader(self._fd)
        self.free()
        self._fail_pending(ClosedError.code)

    def _fail_pending(self, code: int) -> None:
        pending, self._pending = self._pending, {}
        for call in pending.values():
            call.complete(Completion(error=code))

    def free(self, _close: Any = waiting.kmb_queue_close) -> None:
        """Closes the library's queue, which cancels pending operations, unless it is closed."""
        if self._handle:
            handle = ctypes.c_void_p(self._handle.value)
            self._handle.value = None
            _close(handle, None)

    def __del__(self) -> None:
        self.free()


class AsyncFetcher:
    """Fills the buffer of a reader or a cursor. All tasks wait for the same request."""

    _call: _Call | None = None

    def __init__(
        self, queue: LoopQueue, loop: asyncio.AbstractEventLoop, buffer: BatchBuffer
    ) -> None:
        self._queue = queue
        self._loop = loop
        self._buffer = buffer

    async def fetch(self) -> None:
        """Waits for the next batch. Cancelling the task does not cancel the request."""
        call = self._call = self._call or self._queue.submit(self._buffer.request())
        self._buffer.requested = True
        completion = call.completion or await call.completed(self._loop)
        if self._call is call:
            try:
                self._buffer.receive(completion)
            finally:
                if not self._buffer.requested:
                    self._call = None
                    completion.free()

    def __del__(self) -> None:
        if self._call is not None:
            self._call.abandon()


def _can_watch(loop: asyncio.AbstractEventLoop) -> bool:
    """Whether the loop can watch descriptors, which the default loop of Windows cannot."""
    kind = getattr(asyncio, "ProactorEventLoop", None)
    return kind is None or not isinstance(loop, kind)


_loops: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, LoopQueue] = (
    weakref.WeakKeyDictionary()
)


def loop_queue() -> LoopQueue:
    """Returns the running loop's queue."""
    loop = asyncio.get_running_loop()
    queue = _loops.get(loop)
    if queue is None or not queue.process.is_current:
        queue = _loops[loop] = LoopQueue(loop)
    return queue


async def sleep(duration_ms: int) -> None:
    """Waits by the library's clock, even if the loop's last client is closed meanwhile."""
    queue = loop_queue()
    queue.users += 1
    try:
        await queue.run(pause(duration_ms))
    except GeneratorExit:
        # The collector is destroying the task of an abandoned loop, on any thread.
        queue.release_from_anywhere()
        raise
    except BaseException:
        queue.release()
        raise
    queue.release()


def _end() -> None:
    # The library must not call into an interpreter that is shutting down.
    for queue in list(_loops.values()):
        queue.free()


atexit.register(_end)

__all__ = ["LoopQueue", "loop_queue", "sleep"]

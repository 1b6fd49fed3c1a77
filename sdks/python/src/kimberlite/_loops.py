"""Runs the library's operations on event loops, with one queue for each loop."""

from __future__ import annotations

import asyncio
import atexit
import ctypes
import itertools
import time
import weakref
from typing import Any, Final, TypeVar

from kimberlite._completions import Completion, Operation, cancel
from kimberlite._generated import ClosedError
from kimberlite._native import check, quick, waiting

T = TypeVar("T")

_BATCH: Final = 64
# For how long calls that end at once may keep other tasks waiting.
_TURN_S: Final = 0.001

_WAKE = ctypes.CFUNCTYPE(None, ctypes.c_void_p)


class LoopQueue:
    """The completion queue of one event loop, whose readable descriptor finishes futures.

    Only the loop's thread may use it, except for ``release_from_anywhere``.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._handle = ctypes.c_void_p()
        self._loop = loop
        self._fd = -1
        self._wake: Any = None
        self._tags = itertools.count(1)
        self._pending: dict[int, tuple[asyncio.Future[Completion], Operation[Any]]] = {}
        # The targets of pending operations whose callers are gone, each with a future for its end.
        self._cancelled: dict[int, tuple[object, asyncio.Future[None]]] = {}
        # The target of each running call whose result is kept if the call is cancelled.
        self._awaited: list[object] = []
        self._buffer = (Completion * _BATCH)()
        self._count = ctypes.c_size_t()
        self._operation = ctypes.c_uint64()
        self._detail = ctypes.c_void_p()
        self._detail_ref = ctypes.byref(self._detail)
        self._outputs = (ctypes.byref(self._operation), self._detail_ref)
        self._poll = (
            self._handle, self._buffer, _BATCH, 0, ctypes.byref(self._count), self._detail_ref,
        )  # fmt: skip
        self._turn_ends = 0.0
        self.users = 0
        """The number of open clients on the loop."""
        watched = _can_watch(loop)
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
        self._check(quick.kmb_queue_fd(self._handle, ctypes.byref(fd), self._detail_ref))
        self._fd = fd.value
        self._loop.add_reader(self._fd, self._drain)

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
            self._loop.call_soon_threadsafe(self._drain)
        except RuntimeError:
            return  # The loop has been closed, so no task is waiting.

    @property
    def closed(self) -> bool:
        """Whether the queue is closed, which happens with the last client of its loop."""
        return not self._handle

    async def settle(self, target: object) -> None:
        """Waits for the cancelled operations on a target, which may still bring it a result."""
        if target in self._awaited:
            # A task that was cancelled just now learns of it only in its next turn.
            await asyncio.sleep(0)
        ends = [end for cancelled, end in self._cancelled.values() if cancelled == target]
        if ends:
            self._check_loop()
            await asyncio.wait(ends)

    def _check_loop(self) -> None:
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError(
                "this AsyncClient belongs to another event loop; connect one on each loop"
            )

    async def run(self, operation: Operation[T]) -> T:
        """Runs an operation and awaits its value; cancelling the task cancels it in the library."""
        self._check_loop()
        if not self._handle:
            raise ClosedError("the client is closed")
        tag = next(self._tags)
        future: asyncio.Future[Completion] = self._loop.create_future()
        self._pending[tag] = (future, operation)
        identifier = 0
        if operation.unwanted is not None:
            self._awaited.append(operation.target)
        try:
            code = operation.function(
                operation.target, self._handle, *operation.arguments, tag, *self._outputs
            )
            if code:
                self._check(code)
            identifier = self._operation.value
            # Many calls on an embedded database have ended already.
            self._drain()
            if future.done() and time.monotonic() > self._turn_ends:
                await asyncio.sleep(0)
                self._turn_ends = time.monotonic() + _TURN_S
            completion = await future
        except BaseException:
            # The task was cancelled, the submission failed, or the coroutine was discarded.
            if future.done() and not future.cancelled() and future.exception() is None:
                operation.abandon(future.result())
            elif identifier:
                # It still completes, and _drain handles the completion.
                future.cancel()
                cancel(identifier)
                if operation.unwanted is not None and tag in self._pending:
                    self._cancelled[tag] = (operation.target, self._loop.create_future())
            else:
                del self._pending[tag]
            raise
        finally:
            if operation.unwanted is not None:
                self._awaited.remove(operation.target)
        return operation.finish(completion)

    def _drain(self) -> None:
        while self._handle:
            code = quick.kmb_queue_poll(*self._poll)
            if code:
                self._check(code)
            count = self._count.value
            for i in range(count):
                self._take(Completion.from_buffer_copy(self._buffer[i]))
            if count < _BATCH:
                return

    def _take(self, completion: Completion) -> None:
        future, operation = self._pending.pop(completion.tag, (None, None))
        if future is None or operation is None:
            completion.free()
        elif future.done():
            if completion.tag in self._cancelled:
                self._cancelled.pop(completion.tag)[1].set_result(None)
            operation.abandon(completion)
        else:
            future.set_result(completion)

    def release(self) -> None:
        """Unregisters a client; the last one closes the queue."""
        self.users -= 1
        if self.users <= 0:
            self._close()

    def release_from_anywhere(self) -> None:
        """Calls ``release`` for finalizers, which may run on any thread and at any point."""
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
        pending, self._pending = self._pending, {}
        for future, _ in pending.values():
            if not future.done() and not self._loop.is_closed():
                future.set_exception(ClosedError("the client was closed"))
        cancelled, self._cancelled = self._cancelled, {}
        for _, end in cancelled.values():
            if not self._loop.is_closed():
                end.set_result(None)

    def free(self, _close: Any = waiting.kmb_queue_close) -> None:
        """Closes the library's queue, which cancels pending operations, unless it is closed."""
        if self._handle:
            handle = ctypes.c_void_p(self._handle.value)
            self._handle.value = None
            _close(handle, None)

    def __del__(self) -> None:
        self.free()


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
    if queue is None:
        queue = _loops[loop] = LoopQueue(loop)
    return queue


def _end() -> None:
    # The library must not call into an interpreter that is shutting down.
    for queue in list(_loops.values()):
        queue.free()


atexit.register(_end)

__all__ = ["LoopQueue", "loop_queue"]

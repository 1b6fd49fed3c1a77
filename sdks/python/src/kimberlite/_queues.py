"""Runs an operation of the library on a thread: submits it, waits, and returns its result.

An operation ends with one completion in a queue of the library. The library writes to memory that
outlives every Python frame here, so that an exception at any point (Ctrl-C, a signal handler, a
finalizer) neither leaks a result nor frees one twice.
"""

from __future__ import annotations

import ctypes
import sys
from typing import Any, Callable, Final, TypeVar

from kimberlite._buffers import BatchBuffer
from kimberlite._completions import Completion, Operation, cancel, queue_poll
from kimberlite._error_base import KimberliteError
from kimberlite._forks import this_process
from kimberlite._native import check, quick, waiting

T = TypeVar("T")

# How long a waiting thread may delay Python's signal handlers, including Ctrl-C.
_SLICE_MS: Final = 100
# How many further interrupts to ignore while waiting for an operation to end.
_PATIENCE: Final = 10


def _greenlets_wait() -> Callable[..., Any] | None:
    """Returns gevent's ``select`` if it has replaced Python's own, else None.

    Waiting in native code would block every greenlet of the thread.
    """
    monkey = sys.modules.get("gevent.monkey")
    if monkey is None or not monkey.is_module_patched("select"):
        return None
    replaced: Callable[..., Any] = sys.modules["select"].select
    return replaced


class StoppedError(Exception):
    """An operation was cancelled by its ``stopped`` function."""


class _Slot:
    """A queue for one operation at a time, with the memory that the library writes to.

    If a signal handler or a finalizer starts an operation while another one is awaited on the same
    thread, it gets its own slot, so that the two do not interfere.
    """

    __slots__ = (
        "_count",
        "_detail",
        "_fd",
        "_handle",
        "_operation",
        "_poll",
        "_queue",
        "_select",
        "_tag_and_outputs",
        "completion",
        "process",
    )

    def __init__(self) -> None:
        self.process = this_process()
        self._handle = ctypes.c_void_p()
        self.completion = Completion()
        self._detail = ctypes.c_void_p()
        self._operation = ctypes.c_uint64()
        self._count = ctypes.c_size_t()
        detail = ctypes.byref(self._detail)
        self._select = _greenlets_wait()
        watched = self._select is not None
        check(quick.kmb_queue_new(watched, ctypes.byref(self._handle), detail), self._detail)
        self._fd = ctypes.c_int32()
        if watched:
            check(quick.kmb_queue_fd(self._handle, ctypes.byref(self._fd), detail), self._detail)
        at = ctypes.addressof
        self._queue = self._handle.value or 0
        self._tag_and_outputs = 0, at(self._operation), at(self._detail)
        self._poll = (
            self._queue, at(self.completion), 1, 0 if watched else _SLICE_MS,
            at(self._count), at(self._detail),
        )  # fmt: skip

    def reset(self) -> None:
        """Forgets the last operation."""
        self._operation.value = self._count.value = 0

    def resume(self, request: Callable[[], Operation[Any]]) -> None:
        """Waits for the completion, and first submits the request if that has not happened."""
        if not self._operation.value:
            self.submit(request())
        while not self._count.value:
            self.wait()

    def submit(self, operation: Operation[Any]) -> None:
        """Starts an operation."""
        code = operation.function(
            operation.target, self._queue, *operation.arguments, *self._tag_and_outputs
        )
        if code:
            check(code, self._detail)

    def wait(self) -> bool:
        """Waits for one slice of time; returns whether the completion has arrived."""
        if self._select is not None:
            self._select([self._fd.value], [], [], _SLICE_MS / 1000)
        code = queue_poll(*self._poll)
        if code:
            check(code, self._detail)
        return self._count.value != 0

    def settle(self, operation: Operation[Any]) -> bool:
        """Ends an operation whose caller was interrupted; returns whether it has ended."""
        identifier = self._operation.value
        if not identifier:
            return True  # It was not submitted.
        if not self._count.value:
            cancel(identifier)
            for _ in range(_PATIENCE):
                try:
                    while not self.wait():
                        pass
                    break
                except KimberliteError:
                    raise
                except BaseException:  # noqa: S112
                    continue  # The interrupt that led here is already propagating.
        if not self._count.value:
            return False
        operation.abandon(self.completion)
        return True

    def __del__(self, _close: Any = waiting.kmb_queue_close) -> None:
        # An interrupt may have ended __init__ early.
        if getattr(self, "_handle", None):
            self.completion.free()
            # Closing cancels a pending operation and frees its result.
            _close(self._handle, None)


# A slot returns here only after its completion is freed.
_idle: list[_Slot] = []


def run(operation: Operation[T]) -> T:
    """Runs an operation and waits for its value on this thread."""
    try:
        if operation.known is not None:
            return operation.known
        try:
            while (slot := _idle.pop()).process.is_parent:
                pass
        except IndexError:
            slot = _Slot()
        slot.reset()
        try:
            slot.submit(operation)
            while not slot.wait():
                if hasattr(operation, "stopped") and operation.stopped():
                    raise StoppedError
            value = operation.finish(slot.completion)
        except BaseException:
            if slot.settle(operation):
                _idle.append(slot)
            raise
        _idle.append(slot)
        return value
    except BaseException as error:
        operation.annotate(error)
        raise


class Fetcher:
    """Fills the buffer of a reader or a cursor, for one thread at a time."""

    def __init__(self, buffer: BatchBuffer) -> None:
        # Unlike the lock of _thread, gevent replaces this one.
        import threading

        self._buffer = buffer
        self._lock = threading.RLock()
        self._slot: _Slot | None = None

    def fetch(self) -> None:
        """Waits for the next batch, unless another thread has received it meanwhile."""
        buffer = self._buffer
        with self._lock:
            slot = self._slot = self._slot or _Slot()
            if not buffer.requested:
                if not buffer.is_empty:
                    return
                slot.reset()
                # An error or an interrupt may have left something in the last completion.
                slot.completion.free()
                buffer.requested = True
            slot.resume(buffer.request)
            buffer.receive(slot.completion)

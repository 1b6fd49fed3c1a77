"""Operations of the library: how each is submitted, and how its completion becomes a value."""

from __future__ import annotations

import ctypes
from typing import Any, Callable, ClassVar, Generic, TypeVar

from kimberlite._accelerator import accelerated
from kimberlite._generated import CompletionKind
from kimberlite._generated_abi import COMPLETION_FIELDS
from kimberlite._memory import Owned, OwnedPage, memory_of
from kimberlite._native import error_from_detail, quick, waiting

T = TypeVar("T")


@accelerated()
def queue_poll(queue: int, out: int, size: int, timeout_ms: int, count: int, detail: int, /) -> int:
    """Calls kmb_queue_poll with the addresses of its outputs; releases the GIL if it may wait."""
    library = waiting if timeout_ms else quick
    return library.kmb_queue_poll(queue, out, size, timeout_ms, count, detail)


@accelerated()
def completion_free(address: int, /) -> None:
    quick.kmb_completion_free(address)


class Completion(ctypes.Structure):
    """The completion of an operation, with the library's memory layout."""

    operation: int
    tag: int
    error: int
    kind: int
    result: int
    detail: int
    value0: int
    value1: int
    value2: int

    _fields_: ClassVar[Any] = COMPLETION_FIELDS

    def free(self) -> None:
        """Frees what it still owns; calling it again does nothing."""
        completion_free(ctypes.addressof(self))

    def take(self, owner: Owned) -> Owned:
        """Moves the result to an owner."""
        # In this order, an interrupt can never cause the result to be freed twice.
        self.result, owner.value = 0, self.result
        return owner

    def retain_page(self) -> memoryview:
        """Moves a page to the view that ``decode_page`` slices."""
        return memory_of(self.take(OwnedPage()))


class Operation(Generic[T]):
    """A submit function of the library, its arguments, and how to decode its completion.

    Reads and writes set their own fields and override ``finish``. That saves calls, and Python
    optimizes attribute access only in code that sees a single class.
    """

    __slots__ = ("arguments", "decode", "function", "keep", "known", "stopped", "target")

    stopped: Callable[[], bool]
    """Usually unset. A blocking wait cancels the operation once this returns true."""

    is_write: ClassVar[bool] = False
    """Whether a cancelled caller needs the completion, to learn how to retry."""

    def __init__(
        self,
        function: Callable[..., int],
        target: object,
        arguments: tuple[object, ...],
        decode: Callable[[Completion], T],
        keep: object = None,
    ) -> None:
        self.function = function
        """Takes the target, a queue, the arguments, a tag, and outputs for an id and a detail."""
        self.target = target
        self.arguments = arguments
        self.decode = decode
        """Copies or takes what it needs, because the completion is freed afterwards."""
        self.keep = keep
        """Keeps alive what the library reads by address during the submission."""
        self.known: T | None = None
        """The value, if it is known without submitting anything."""

    def finish(self, completion: Completion) -> T:
        """Returns the operation's value. If this raises, the caller must call ``abandon``."""
        if completion.error:
            raise error_from_detail(completion.error, completion.detail, free=False)
        value = self.decode(completion)
        if completion.result:
            completion.free()
        return value

    def abandon(self, completion: Completion) -> None:
        """Frees a completion whose value does not reach the caller."""
        completion.free()

    def annotate(self, error: BaseException) -> None:
        """Adds to the exception that ended the call whatever a retry needs."""


def adopted(adopt: Callable[[int], T], completion: Completion) -> T:
    """Returns an object that owns the completion's handle from now on."""
    owner = adopt(completion.result)
    # Closing a handle twice is harmless, so the completion lets go of it last.
    completion.result = 0
    return owner


def cancel(operation: int) -> None:
    """Requests that an operation be cancelled; it still completes."""
    quick.kmb_cancel(operation, None)


def discard_client(handle: int) -> None:
    """Closes a client in the background, for finalizers, which may run on any thread."""
    Completion(kind=CompletionKind.CONNECT, result=handle).free()


__all__ = ["Completion", "Operation", "adopted", "cancel", "discard_client", "queue_poll"]

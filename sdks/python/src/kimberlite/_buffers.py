"""The batch that a subscription, a reader or a cursor has received and not yet delivered.

All consumers share one buffer. Under its lock it *offers* items in a list iterator, and a consumer
takes one from there as the last step before it returns. Taking is a single step of the interpreter,
and the buffer's index is derived from the iterator. Everything else can be repeated, so an
exception at any point, such as KeyboardInterrupt, loses nothing.
"""

from __future__ import annotations

import _thread
from collections.abc import Iterator
from operator import length_hint
from typing import Any, Callable, Final, Generic, TypeVar

from kimberlite._chunks import CHUNK_ITEMS, NOTHING
from kimberlite._completions import Completion, Operation
from kimberlite._forks import this_process
from kimberlite._generated import ClosedError, ForkedError
from kimberlite._memory import Owned, assign
from kimberlite._native import error_from_detail

StepT = TypeVar("StepT")


class Offer:
    """A range of a ``Page`` or ``RowBatch``, offered item by item or as a whole."""

    __slots__ = ("_end", "_start", "_whole", "_withdrawn", "batch", "items")

    def __init__(self, batch: Any) -> None:
        """Offers nothing yet of a new batch."""
        self.batch = batch
        self.items = NOTHING
        self._start = self._end = 0
        self._whole = False
        self._withdrawn: list[Any] = []

    @property
    def index(self) -> int:
        """The number of the batch's items that were delivered."""
        # In this order, a concurrent withdrawal cannot make items look delivered.
        left = length_hint(self.items)
        left = len(self._withdrawn) or left
        return self._start if left and self._whole else self._end - left

    @property
    def has_more(self) -> bool:
        """Whether the batch has undelivered items."""
        return self.index < len(self.batch)

    def withdraw(self) -> None:
        """Takes back the offered items from every consumer."""
        self._withdrawn.extend(self.items)

    def following(self, whole: bool) -> Offer:
        """Returns the offer of the next undelivered items."""
        if whole == self._whole and length_hint(self.items):
            return self
        self.withdraw()
        start, count = self.index, len(self.batch)
        if start == count:
            return self
        offer = Offer(self.batch)
        offer._start, offer._whole = start, whole
        if whole:
            offer._end, offer.items = count, iter([self.batch._tail(start)])
        else:
            offer._end = min(start + CHUNK_ITEMS, count)
            offer.items = iter(self.batch._build(start, offer._end))
        return offer


EMPTY: Final = Offer(())


class Buffer(Generic[StepT]):
    """Holds one batch. Subclasses decide how the next one arrives."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._offer = EMPTY
        self._lock = _thread.RLock()
        self._busy = False
        self._closed = False
        self._is_inherited = False
        this_process().own(self, type(self)._disown)

    def _disown(self) -> None:
        # The parent delivers the buffered items, and one of its threads may hold the lock.
        self._lock, self._busy, self._is_inherited = _thread.RLock(), False, True
        Buffer.close(self)

    def advance(self, whole: bool) -> Iterator[Any] | StepT:
        """Offers the next items, or says what the caller has to do first. It never waits."""
        with self._lock:
            if self._busy:
                raise RuntimeError(f"a signal handler cannot read the {self._name} it interrupted")
            try:
                self._busy = True
                step = NOTHING if self._closed else self._advance(whole)
                self._busy = False
            except BaseException:
                self._busy = False
                raise
            if self._closed:
                self._offer.withdraw()
                if self._is_inherited:
                    raise ForkedError(f"the {self._name} belongs to the parent process")
                raise ClosedError(f"the {self._name} or its client is closed")
            return step

    def _advance(self, whole: bool) -> Iterator[Any] | StepT:
        raise NotImplementedError

    def withdraw(self) -> None:
        """Makes every consumer call ``advance`` before it gets another item."""
        self._offer.withdraw()

    def close(self) -> None:
        """Stops all delivery. It takes no lock, so that finalizers may call it."""
        self._closed = True
        self._offer.withdraw()


class BatchBuffer(Buffer[None]):
    """The buffer of a reader or a cursor, which requests one batch at a time.

    A request outlives an interrupted caller, and the next caller continues to wait for it.
    """

    def __init__(
        self,
        name: str,
        owner: type[Owned],
        decode: Callable[[Owned], object],
    ) -> None:
        super().__init__(name)
        self._owner = owner
        self._decode = decode
        self._arrived: Owned | None = None
        self.requested = False
        """Whether the response to a request is outstanding."""
        self.ended = False
        """Whether the last batch was delivered."""

    def request(self) -> Operation[Any]:
        """Returns the operation that reads the next batch."""
        raise NotImplementedError

    @property
    def is_empty(self) -> bool:
        """Whether everything that has arrived was delivered."""
        with self._lock:
            return self._arrived is None and not self._offer.has_more

    def _advance(self, whole: bool) -> Iterator[Any] | None:
        if self._arrived is not None:
            assign((self, "_offer", Offer(self._decode(self._arrived))), (self, "_arrived", None))
        if not self._offer.has_more:
            self._offer = EMPTY
            return None
        self._offer = self._offer.following(whole)
        return self._offer.items

    def receive(self, completion: Completion) -> None:
        """Takes the response to the outstanding request, or raises its error."""
        if completion.error:
            self.requested = False
            raise error_from_detail(completion.error, completion.detail, free=False)
        if completion.result:
            owner = self._owner()
            assign(
                (owner, "value", completion.result),
                (completion, "result", 0),
                (self, "_arrived", owner),
                (self, "requested", False),
            )
        else:
            assign((self, "ended", True), (self, "requested", False))

"""What a subscription or a cursor has received and not yet delivered.

A wait that is interrupted or cancelled may already have a result, and a loop may be left in the
middle of a page. The next call continues exactly there.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Iterator
from typing import Generic, TypeVar

from kimberlite._attributes import NO_VALUES, values_of
from kimberlite._operations import popped
from kimberlite.types import Event, Page, Row, Value

T = TypeVar("T")
BatchT = TypeVar("BatchT")


def drained(items: deque[T]) -> Iterator[T]:
    """Removes and yields one item after the other; several threads may do this at once."""
    while (item := popped(items)) is not None:
        yield item


class Feed(Generic[BatchT, T]):
    """Batches that have arrived, and the remaining items of the one that a loop is in."""

    def __init__(self) -> None:
        """Creates an empty feed."""
        self.batches: deque[BatchT] = deque()
        self.items: deque[T] = deque()

    def clear(self) -> None:
        """Discards what has not been delivered: nothing is delivered after a close."""
        self.batches.clear()
        self.items.clear()


RowFeed = Feed[list[tuple[Value, ...]], Row]


class EventFeed(Feed[Page, Event]):
    """Pages that have arrived, and the remaining events of the current page."""

    _newest: Page | None = None

    def iterate(self, page: Page) -> None:
        """Adds a page's events, to be delivered one by one."""
        self._newest = page
        self.items.extend(page)

    def take(self) -> Page | None:
        """Returns what has arrived as a page."""
        return self._rest() or popped(self.batches)

    def _rest(self) -> Page | None:
        taken: list[Event] = []
        for event in drained(self.items):
            if taken and event.offset != taken[-1].offset + 1:
                # Another thread took the events between these two, and a page must not have gaps.
                self.items.appendleft(event)
                break
            taken.append(event)
        newest = self._newest
        if not taken or newest is None:
            return None
        data = [event.data for event in taken]
        lens = memoryview(array("I", map(len, data)))
        timestamps = memoryview(array("Q", [event.timestamp_ns for event in taken]))
        values = list(map(values_of, taken))
        attributes = None if values.count(NO_VALUES) == len(values) else values
        columns = b"".join(data), lens, timestamps
        return Page(taken[0].offset, *columns, newest.next_offset, newest.position, attributes)


__all__ = ["EventFeed", "Feed", "RowFeed", "drained"]

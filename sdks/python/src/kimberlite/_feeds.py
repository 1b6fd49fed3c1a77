"""What a subscription or a cursor has received and not yet delivered.

A wait that is interrupted or cancelled may already have a result, and a loop may be left in the
middle of a page. The next call continues exactly there.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Iterator
from typing import Generic, TypeVar, cast

from kimberlite._attributes import NO_VALUES, values_of
from kimberlite._operations import popped
from kimberlite._origins import Origins, Source
from kimberlite.types import Event, Offset, Page, Place, Position, Row, SourcedEvent, Value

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
    """Pages that have arrived, the remaining events of the current page, and what was delivered."""

    _newest: Page | None = None

    def __init__(self, start: Place, filtered: bool) -> None:
        """Creates the empty feed of a subscription that begins at a place."""
        super().__init__()
        self.filtered = filtered
        """Whether its events have sources."""
        self._stream_id = start.stream_id
        # The library's place is ahead by all that has arrived, so this has its own.
        self._delivered: Event | Page | Place = start

    @property
    def place(self) -> Place:
        """The place after all that was delivered."""
        last = self._delivered
        if isinstance(last, Place):
            return last
        event = last[-1] if isinstance(last, Page) else last
        return event.next_place or Place(Position(0), self._stream_id, Offset(event.offset + 1))

    def skip_to(self, place: Place | None) -> None:
        """Moves past events that did not pass, to the library's place, unless some are waiting."""
        if place is not None and not (self.items or self.batches):
            self._delivered = place

    def delivered(self, page: Page) -> Page:
        """Notes that a whole page is delivered."""
        self._delivered = page
        return page

    def events(self) -> Iterator[Event]:
        """Delivers the remaining events of the current page, like ``drained``."""
        take = self.items.popleft
        while True:
            try:
                event = self._delivered = take()
            except IndexError:
                return
            yield event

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
            if taken and not self.filtered and event.offset != taken[-1].offset + 1:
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
        origins = _origins(cast("list[SourcedEvent]", taken)) if self.filtered else None
        columns = b"".join(data), lens, timestamps
        ends = newest.next_offset, newest.position
        return Page(taken[0].offset, *columns, *ends, attributes, origins)


def _origins(events: list[SourcedEvent]) -> Origins:
    sources = [Source(e.stream_id, e.stream, e.written_by, e.acting_for, e.purpose) for e in events]
    offsets = [event.offset for event in events]
    return Origins(offsets, [event.position for event in events], sources, offsets[-1] + 1)


__all__ = ["EventFeed", "Feed", "RowFeed", "drained"]

"""The columns of a page, in the library's layout, and the events that are built from them.

Native code accesses the fields of these tuples by position.
"""

# Annotations are not postponed here, because typing would compile them and slow down the import.
from collections.abc import Iterable
from itertools import accumulate, pairwise
from struct import pack
from typing import Any, Final, NamedTuple, Optional, Union

from kimberlite._accelerator import NEW_TUPLE, accelerated
from kimberlite._attributes import BITS, Values
from kimberlite._events import Event, EventWithAttributes, Offset, SourcedEvent, attribute_dict
from kimberlite._origins import Origins, Source

Column = Union[bytes, memoryview]
"""Read-only bytes. Programs get only new views of it, so that they cannot release it."""

SOURCE_TEXTS: Final = len(Source._fields) - 1


def u32s(column: Column) -> memoryview:
    return memoryview(column).cast("I")


def u64s(column: Column) -> memoryview:
    return memoryview(column).cast("Q")


def column_of(kind: str, numbers: Iterable[int]) -> bytes:
    listed = list(numbers)
    return pack(f"={len(listed)}{kind}", *listed)


def ends_of(lens: Iterable[int]) -> bytes:
    """Returns where each of several concatenated values ends."""
    return column_of("I", accumulate(lens))


def concatenated(values: list[bytes]) -> tuple[bytes, bytes]:
    """Reverses ``split``."""
    return b"".join(values), ends_of(map(len, values))


def _values(data: Column, ends: Column, start: int, end: int) -> list[bytes]:
    bounds = [u32s(ends)[start - 1] if start else 0, *u32s(ends)[start:end]]
    return [bytes(data[low:high]) for low, high in pairwise(bounds)]


@accelerated()
def split(data: Column, ends: Column, /) -> list[bytes]:
    """Separates concatenated values."""
    return _values(data, ends, 0, len(u32s(ends)))


class OriginColumns(NamedTuple):
    """The arrays of a KmbOrigins."""

    offsets: Column
    positions: Column
    sources: Column
    stream_ids: Column
    text: Column
    text_ends: Column

    def unpacked(self, start: int, end: int) -> tuple[list[int], list[int], list[Source]]:
        """Returns the offsets, positions and sources of a range of events."""
        numbers = u32s(self.sources)[start:end]
        sources = {number: self.source(number) for number in set(numbers)}
        offsets, positions = u64s(self.offsets)[start:end], u64s(self.positions)[start:end]
        return list(offsets), list(positions), [sources[number] for number in numbers]

    def source(self, number: int) -> Source:
        first = number * SOURCE_TEXTS
        texts = _values(self.text, self.text_ends, first, first + SOURCE_TEXTS)
        return Source._make([u64s(self.stream_ids)[number], *[t.decode() or None for t in texts]])


def origin_columns(origins: Origins) -> OriginColumns:
    """Packs the origins of a pickled page."""
    numbers = {source: number for number, source in enumerate(dict.fromkeys(origins.sources))}
    return OriginColumns(
        column_of("Q", origins.offsets),
        column_of("Q", origins.positions),
        column_of("I", [numbers[source] for source in origins.sources]),
        column_of("Q", [source.stream_id for source in numbers]),
        *concatenated([(text or "").encode() for source in numbers for text in source[1:]]),
    )


class Columns(NamedTuple):
    """The arrays of a KmbPage and its KmbAttributes."""

    event_count: int
    first_offset: int
    resume_offset: Offset
    data: Column
    ends: Column
    lens: Column
    timestamps: Column
    attributes: int
    values: Column
    value_ends: Column
    origins: Optional[OriginColumns]

    def attribute_values(self, start: int, end: int) -> list[Values]:
        """Returns the stored attributes of a range of events."""
        columns: list[list[bytes]] = []
        first = 0
        for bit in BITS:
            if self.attributes & bit:
                columns.append(_values(self.values, self.value_ends, first + start, first + end))
                first += self.event_count
            else:
                columns.append([b""] * (end - start))
        return list(zip(*columns))


_DICT_KEYS: Final = "type", "subject", "_extras", "_position", "_origin"


@accelerated(Event, EventWithAttributes, SourcedEvent, NEW_TUPLE, _DICT_KEYS)
def build_events(columns: Columns, start: int, end: int, /) -> list[Event]:
    """Builds a range of a page's events."""
    fields = _values(columns.data, columns.ends, start, end), u64s(columns.timestamps)[start:end]
    events: list[Any]
    if columns.origins is None:
        counted = range(columns.first_offset + start, columns.first_offset + end)
        kind = EventWithAttributes if columns.attributes else Event
        events = list(map(kind._make, zip(counted, *fields)))
    else:
        offsets, positions, sources = columns.origins.unpacked(start, end)
        events = list(map(SourcedEvent._make, zip(offsets, *fields)))
        for event, position, source in zip(events, positions, sources):
            vars(event).update(_position=position, _origin=source)
    if columns.attributes:
        for event, values in zip(events, columns.attribute_values(start, end)):
            vars(event).update(attribute_dict(values))
    return events

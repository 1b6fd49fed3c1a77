"""Pages of events, and how they are decoded from the library's columns."""

from __future__ import annotations

import operator
import sys
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Any, Callable, Final, NoReturn, cast, overload

from kimberlite._accelerator import NEW_TUPLE, accelerated
from kimberlite._arrow import ArrowSource, page_capsule, with_offsets
from kimberlite._attributes import BITS, Values
from kimberlite._chunks import CHUNK_ITEMS, in_chunks
from kimberlite._columns import (
    SOURCE_TEXTS,
    Column,
    Columns,
    OriginColumns,
    build_events,
    column_of,
    concatenated,
    ends_of,
    origin_columns,
    split,
    u32s,
    u64s,
)
from kimberlite._events import (
    Event,
    Offset,
    Place,
    Position,
    StreamId,
)
from kimberlite._generated_abi import ATTRIBUTES, ORIGINS, PAGE
from kimberlite._memory import struct_from
from kimberlite._native import quick, string_at
from kimberlite._origins import Origins

# Below this size, copying a page is faster than creating views of it. PyPy cannot create them.
_VIEW_BYTES: Final = 65536 if sys.implementation.name == "cpython" else sys.maxsize


class Page(Sequence[Event], ArrowSource):
    """Events that were read together, in order: a sequence of ``Event``.

    The ``Event`` objects are created only when they are accessed. The columns, ``data``,
    ``lengths`` and ``timestamps_ns``, are views without copies, for functions such as
    ``numpy.frombuffer``; they keep the page's memory alive. Only the events have the attributes;
    neither these columns nor those for Arrow do.

    A filtered, backwards or follower's page contains ``SourcedEvent`` objects, whose ``offsets``
    need not be consecutive. A follower's page spans streams, so use the follower's ``place``
    instead of ``resume_offset`` and ``stream_end_offset``.
    """

    __slots__ = ("_columns", "first_offset", "position", "stream_end_offset")

    def __init__(
        self,
        first_offset: int,
        data: bytes | memoryview,
        lens: memoryview,
        timestamps: memoryview,
        next_offset: int,
        position: int,
        attributes: list[Values] | None = None,
        origins: Origins | None = None,
    ) -> None:
        values: list[bytes] = list(chain.from_iterable(zip(*attributes or ())))
        self._columns = Columns(
            len(lens),
            first_offset,
            Offset(first_offset + len(lens) if origins is None else origins.resume_offset),
            bytes(data),
            ends_of(lens),
            column_of("I", lens),
            column_of("Q", timestamps),
            sum(BITS) if attributes else 0,
            *concatenated(values),
            None if origins is None else origin_columns(origins),
        )
        self.first_offset = Offset(first_offset)
        """The offset of the first event."""
        self.stream_end_offset = Offset(next_offset)
        """The stream's next offset at the time of the read."""
        self.position = Position(position)
        """The position that the page reflects."""

    @property
    def resume_offset(self) -> Offset:
        """The ``from_offset`` of the next read, or its ``before_offset`` when reading backwards."""
        return self._columns.resume_offset

    @property
    def offsets(self) -> Sequence[int]:
        """The offset of each event."""
        if self._columns.origins is not None:
            return tuple(u64s(self._columns.origins.offsets))
        return range(self.first_offset, self.resume_offset)

    @property
    def data(self) -> memoryview:
        """The data of all events, concatenated."""
        return memoryview(self._columns.data)

    @property
    def lengths(self) -> memoryview:
        """The length of each event's data: unsigned 32-bit integers, format ``I``."""
        return u32s(self._columns.lens)

    @property
    def timestamps_ns(self) -> memoryview:
        """When each event was committed: unsigned 64-bit integers, format ``Q``."""
        return u64s(self._columns.timestamps)

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the events as a PyCapsule of Arrow's C stream interface, with a fixed schema.

        If the offsets have gaps, this requires pyarrow.
        """
        stream = page_capsule(self.first_offset, self.data, self.lengths, self.timestamps_ns)
        counted = range(self.first_offset, self.first_offset + len(self))
        if self._columns.origins is None or self.offsets == tuple(counted):
            return stream
        return with_offsets(stream, self.offsets)

    def payloads(self) -> list[bytes]:
        """Returns the data of every event."""
        return split(self._columns.data, self._columns.ends)

    def views(self) -> Iterator[memoryview]:
        """Iterates over the data of every event, as views that keep the page alive."""
        whole, start = self.data, 0
        for end in u32s(self._columns.ends):
            yield whole[start:end]
            start = end

    def __len__(self) -> int:
        return self._columns.event_count

    def __iter__(self) -> Iterator[Event]:
        count = self._columns.event_count
        if count <= CHUNK_ITEMS:
            return iter(build_events(self._columns, 0, count))
        return in_chunks(self._build, count)

    def _build(self, start: int, end: int) -> list[Event]:
        return build_events(self._columns, start, end)

    def _state(self, start: int) -> tuple[Any, ...]:
        """Returns the arguments of ``restore_page`` for the events from an index on."""
        columns, end = self._columns, len(self)
        origins = columns.origins
        return (
            self.offsets[start] if start else self.first_offset,
            bytes(self.data[sum(self.lengths[:start]) :]),
            bytes(self.lengths[start:]),
            bytes(self.timestamps_ns[start:]),
            self.stream_end_offset,
            self.position,
            columns.attribute_values(start, end) if columns.attributes else None,
            origins and Origins(*origins.unpacked(start, end), self.resume_offset),
        )

    def _tail(self, start: int) -> Page:
        """Returns the events from an index on."""
        return restore_page(*self._state(start)) if start else self

    def _place_after(self, index: int, stream_id: StreamId) -> Place:
        """Returns the place after an event; a page without origins is from the given stream."""
        if (origins := self._columns.origins) is None:
            return Place._make((0, stream_id, self.first_offset + index + 1))
        stream = u64s(origins.stream_ids)[u32s(origins.sources)[index]]
        position, offset = u64s(origins.positions)[index], u64s(origins.offsets)[index]
        return Place._make((position, stream, offset + 1))

    def _is_boundary(self, index: int) -> bool:
        """Whether an index lies between two transactions."""
        origins = self._columns.origins
        commits = u64s(self._columns.timestamps if origins is None else origins.positions)
        return index in (0, len(commits)) or commits[index - 1] != commits[index]

    @overload
    def __getitem__(self, index: int) -> Event: ...
    @overload
    def __getitem__(self, index: slice) -> list[Event]: ...
    def __getitem__(self, index: int | slice) -> Event | list[Event]:
        count = len(self)
        if isinstance(index, slice):
            start, end, step = index.indices(count)
            if step == 1:
                return self._build(start, max(start, end))
            return [self[i] for i in range(start, end, step)]
        if not -count <= index < count:
            raise IndexError(f"index {index} is out of range: the page has {count} events")
        start = operator.index(index) % count
        return self._build(start, start + 1)[0]

    def keys(self) -> NoReturn:
        """Raises an error for ``dict(page)``, which would otherwise succeed for an empty page."""
        raise TypeError(
            "a page has events, not keys; for JSON use [event._asdict() for event in page], and"
            " decode the data to text"
        )

    def __reduce__(self) -> tuple[Any, ...]:
        return restore_page, self._state(0)

    def __repr__(self) -> str:
        # This leaves out the data, because it may end up in a log.
        size = len(self._columns.data)
        return f"Page({len(self)} events from offset {self.first_offset}, {size} bytes)"


def restore_page(
    first: int,
    data: bytes,
    lens: bytes,
    timestamps: bytes,
    next_offset: int,
    position: int,
    attributes: list[Values] | None = None,
    origins: Origins | None = None,
) -> Page:
    """Restores a pickled page."""
    columns = data, u32s(lens), u64s(timestamps)
    return Page(first, *columns, next_offset, position, attributes, origins)


@accelerated(Page, Columns, OriginColumns, NEW_TUPLE, _VIEW_BYTES)
def decode_page(address: int, sourced: bool, retain: Callable[[], memoryview] | None, /) -> Page:
    """Decodes a KmbPage, with its origins if it is ``sourced``.

    With ``retain``, which returns ``memory_of`` the page's owner, a large page is not copied.
    """
    count, first, data, size, ends, lens, times, resume, end, position = PAGE.unpack(
        string_at(address, PAGE.size)
    )
    bits, width, values, values_size, value_ends = struct_from(
        ATTRIBUTES, quick.kmb_page_attributes, address
    )
    memory = retain() if retain and size >= _VIEW_BYTES else None

    def column(start: int, size: int) -> Column:
        return memory[start : start + size] if memory and size else string_at(start, size)

    page: Any = object.__new__(Page)
    page.first_offset, page.stream_end_offset, page.position = first, end, position
    page._columns = Columns(
        count,
        first,
        resume if sourced else first + count,
        column(data, size),
        column(ends, 4 * count),
        column(lens, 4 * count),
        column(times, 8 * count),
        bits,
        column(values, values_size),
        column(value_ends, 4 * width * count),
        _decode_origins(address, column) if sourced else None,
    )
    return cast("Page", page)


def _decode_origins(address: int, column: Callable[[int, int], Column]) -> OriginColumns:
    count, offsets, positions, sources, source_count, ids, text, text_size, text_ends = struct_from(
        ORIGINS, quick.kmb_page_origins, address
    )
    return OriginColumns(
        column(offsets, 8 * count),
        column(positions, 8 * count),
        column(sources, 4 * count),
        column(ids, 8 * source_count),
        column(text, text_size),
        column(text_ends, 4 * SOURCE_TEXTS * source_count),
    )

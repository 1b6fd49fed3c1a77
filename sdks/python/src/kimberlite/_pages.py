"""Pages of events, and how they are decoded from the library's columns."""

from __future__ import annotations

import ctypes
from collections.abc import Iterator, Sequence
from functools import partial
from io import BytesIO
from itertools import accumulate, chain, repeat
from struct import Struct
from typing import Any, Callable, Final, NoReturn, overload

from kimberlite._abi import ATTRIBUTES, PAGE
from kimberlite._arrow import ArrowSource, page_capsule, with_offsets
from kimberlite._attributes import AttributeColumns, Values
from kimberlite._chunks import in_chunks
from kimberlite._events import (
    Event,
    EventWithAttributes,
    Offset,
    Place,
    Position,
    SourcedEvent,
    StreamId,
    attribute_dict,
)
from kimberlite._memory import MEMORY, Owned, memory_of, unchecked
from kimberlite._native import error_from_detail, quick
from kimberlite._origins import Origins, origins_of

_Columns = Sequence[Sequence[Any]]
_AttributesOut: Any = ctypes.c_char * ATTRIBUTES.size
_get_attributes: Final = unchecked(quick, "kmb_page_attributes")
_set_dict: Final = vars(EventWithAttributes)["__dict__"].__set__
_new_tuple: Final[Any] = vars(tuple)["__new__"]

# Below this size, copying a page is faster than creating views of it.
_VIEW_BYTES: Final = 65536
# How many events of equal length are unpacked in one step.
_TOGETHER = 100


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

    __slots__ = (
        "_attributes",
        "_data",
        "_ends",
        "_lens",
        "_origins",
        "_timestamps",
        "first_offset",
        "position",
        "stream_end_offset",
    )

    def __init__(
        self,
        first_offset: int,
        data: bytes | memoryview,
        lens: memoryview,
        timestamps: memoryview,
        next_offset: int,
        position: int,
        attributes: AttributeColumns | list[Values] | None = None,
        origins: Origins | None = None,
    ) -> None:
        self._origins = origins
        self._attributes = (
            AttributeColumns.of(attributes) if isinstance(attributes, list) else attributes
        )
        self._data = data
        self._lens = lens
        self._timestamps = timestamps
        self._ends: list[int] | None = None
        self.first_offset = Offset(first_offset)
        """The offset of the first event."""
        self.stream_end_offset = Offset(next_offset)
        """The stream's next offset at the time of the read."""
        self.position = Position(position)
        """The position that the page reflects."""

    @property
    def resume_offset(self) -> Offset:
        """The ``from_offset`` of the next read, or its ``before_offset`` when reading backwards."""
        if self._origins is not None:
            return Offset(self._origins.resume_offset)
        return Offset(self.first_offset + len(self._lens))

    @property
    def end_offset(self) -> Offset:
        """Deprecated alias of ``resume_offset``; in other SDKs this name is the stream's end."""
        return self.resume_offset

    @property
    def next_offset(self) -> Offset:
        """Deprecated alias of ``stream_end_offset``. Do not use it for paging: it skips events."""
        return self.stream_end_offset

    @property
    def offsets(self) -> Sequence[int]:
        """The offset of each event."""
        if self._origins is not None:
            return tuple(self._origins.offsets)
        return range(self.first_offset, self.resume_offset)

    @property
    def data(self) -> memoryview:
        """The data of all events, concatenated."""
        return memoryview(self._data)

    @property
    def lengths(self) -> memoryview:
        """The length of each event's data: unsigned 32-bit integers, format ``I``."""
        return self._lens

    @property
    def timestamps_ns(self) -> memoryview:
        """When each event was committed: unsigned 64-bit integers, format ``Q``."""
        return self._timestamps

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the events as a PyCapsule of Arrow's C stream interface, with a fixed schema.

        If the offsets have gaps, this requires pyarrow.
        """
        stream = page_capsule(self.first_offset, self.data, self._lens, self._timestamps)
        counted = range(self.first_offset, self.first_offset + len(self))
        if self._origins is None or self.offsets == tuple(counted):
            return stream
        return with_offsets(stream, self.offsets)

    def payloads(self) -> list[bytes]:
        """Returns the data of every event."""
        lens = self._lens.tobytes()
        count = len(self._lens)
        if count >= _TOGETHER and lens == lens[: self._lens.itemsize] * count and self._lens[0]:
            return self._equal_payloads(self._lens[0], count)
        # This runs no Python code for each event; a loop with slices takes five times as long.
        return list(map(BytesIO(self._data).read, self._lens))

    def _equal_payloads(self, length: int, count: int) -> list[bytes]:
        """Unpacks events of equal length many at a time, which takes half as long."""
        unpack = Struct(f"{length}s" * _TOGETHER).iter_unpack
        end = count // _TOGETHER * _TOGETHER * length
        whole = memoryview(self._data)
        payloads: list[bytes] = list(chain.from_iterable(unpack(whole[:end])))
        payloads += map(BytesIO(whole[end:]).read, repeat(length, count - len(payloads)))
        return payloads

    def views(self) -> Iterator[memoryview]:
        """Iterates over the data of every event, as views that keep the page alive."""
        whole = memoryview(self._data)
        start = 0
        for length in self._lens:
            end = start + length
            yield whole[start:end]
            start = end

    def __len__(self) -> int:
        return len(self._lens)

    def __iter__(self) -> Iterator[Event]:
        return in_chunks(self._builder(), len(self._lens))

    def _builder(self) -> Callable[[int, int], list[Event]]:
        """Decodes the columns, and returns a function that builds a range of events from them."""
        fields = self.offsets, self.payloads(), self._timestamps
        origins = self._origins
        if origins is None and self._attributes is None:
            return partial(_tuples, Event, fields)
        attributes = (self._attributes or AttributeColumns(0, len(self), b"", b"")).decoded()
        if origins is None:
            return partial(_events_with_attributes, fields, attributes)
        return partial(_sourced_events, fields, (*attributes, origins.positions, origins.sources))

    def _tail(self, start: int) -> Page:
        """Returns the events from an index on."""
        if not start:
            return self
        attributes = None if self._attributes is None else list(self._attributes)[start:]
        origins = self._origins and self._origins.tail(start)
        data = self._data[sum(self._lens[:start]) :]
        columns = data, self._lens[start:], self._timestamps[start:]
        ends = self.stream_end_offset, self.position
        return Page(self.offsets[start], *columns, *ends, attributes, origins)

    def _place_after(self, index: int, stream_id: StreamId) -> Place:
        """Returns the place after an event; a page without origins is from the given stream."""
        if (origins := self._origins) is None:
            return Place._make((0, stream_id, self.first_offset + index + 1))
        source = origins.sources[index]
        return Place._make((origins.positions[index], source.stream_id, origins.offsets[index] + 1))

    def _is_boundary(self, index: int) -> bool:
        """Whether an index lies between two transactions."""
        commits = self._timestamps if self._origins is None else self._origins.positions
        return index in (0, len(commits)) or commits[index - 1] != commits[index]

    @overload
    def __getitem__(self, index: int) -> Event: ...
    @overload
    def __getitem__(self, index: slice) -> list[Event]: ...
    def __getitem__(self, index: int | slice) -> Event | list[Event]:
        count = len(self._lens)
        if isinstance(index, slice):
            return [self._event(i) for i in range(*index.indices(count))]
        i = index + count if index < 0 else index
        if not 0 <= i < count:
            raise IndexError(f"index {index} is out of range: the page has {count} events")
        return self._event(i)

    def _event(self, i: int) -> Event:
        ends = self._ends
        if ends is None:
            ends = self._ends = list(accumulate(self._lens))
        end = ends[i]
        data = bytes(self._data[end - self._lens[i] : end])
        origins = self._origins
        offset = self.first_offset + i if origins is None else origins.offsets[i]
        fields = offset, data, self._timestamps[i]
        if origins is None and self._attributes is None:
            return Event._make(fields)
        event = (EventWithAttributes if origins is None else SourcedEvent)._make(fields)
        if self._attributes is not None:
            vars(event).update(attribute_dict(self._attributes[i]))
        if origins is not None:
            vars(event).update(_position=origins.positions[i], _origin=origins.sources[i])
        return event

    def keys(self) -> NoReturn:
        """Raises an error for ``dict(page)``, which would otherwise succeed for an empty page."""
        raise TypeError(
            "a page has events, not keys; for JSON use [event._asdict() for event in page], and"
            " decode the data to text"
        )

    def __reduce__(self) -> tuple[Any, ...]:
        columns = (bytes(self._data), self._lens.tobytes(), self._timestamps.tobytes())
        attributes = None if self._attributes is None else list(self._attributes)
        rest: tuple[object, ...] = () if attributes is None else (attributes,)
        if self._origins is not None:
            rest = attributes, self._origins
        return restore_page, (
            self.first_offset,
            *columns,
            self.stream_end_offset,
            self.position,
            *rest,
        )

    def __repr__(self) -> str:
        # This leaves out the data, because it may end up in a log.
        size = len(self._data)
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
    columns = memoryview(lens).cast("I"), memoryview(timestamps).cast("Q")
    return Page(first, data, *columns, next_offset, position, attributes, origins)


def _rows(columns: _Columns, start: int, end: int) -> Iterator[tuple[Any, ...]]:
    return zip(*[column[start:end] for column in columns])


def _tuples(kind: type[Event], fields: _Columns, start: int, end: int) -> list[Event]:
    """Creates events without running Python code for each, which takes a third of the time."""
    return list(map(_new_tuple, repeat(kind), _rows(fields, start, end)))


def _events_with_attributes(fields: _Columns, more: _Columns, start: int, end: int) -> list[Event]:
    events = _tuples(EventWithAttributes, fields, start, end)
    dicts = [{"type": t, "subject": s, "_extras": e} for t, s, e in _rows(more, start, end)]
    any(map(_set_dict, events, dicts))
    return events


def _sourced_events(fields: _Columns, more: _Columns, start: int, end: int) -> list[Event]:
    events = _tuples(SourcedEvent, fields, start, end)
    dicts = [
        {"type": t, "subject": s, "_extras": e, "_position": p, "_origin": o}
        for t, s, e, p, o in _rows(more, start, end)
    ]
    any(map(_set_dict, events, dicts))
    return events


def decode_page(page: Owned, *, sourced: bool = False, copy: bool = False) -> Page:
    """Decodes a KmbPage. A large one stays in the library's memory unless ``copy`` is set."""
    count, first, data, data_len, _, lens, timestamps, resume, end, position = PAGE.unpack_from(
        MEMORY, page.value
    )
    out = _AttributesOut()
    if code := _get_attributes(page, out, None):
        raise error_from_detail(code, None)
    bits, columns, values, values_len, ends = ATTRIBUTES.unpack(out)
    memory = MEMORY if copy or data_len < _VIEW_BYTES else memory_of(page)
    attributes = None
    if bits and count:
        packed = memory[values : values + values_len], memory[ends : ends + columns * count * 4]
        attributes = AttributeColumns(bits, count, *packed)
    return Page(
        first,
        memory[data : data + data_len],
        memoryview(memory[lens : lens + count * 4]).cast("I"),
        memoryview(memory[timestamps : timestamps + count * 8]).cast("Q"),
        end,
        position,
        attributes,
        origins_of(page, resume) if sourced else None,
    )

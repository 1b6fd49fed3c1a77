"""The types of arguments and results."""

from __future__ import annotations

import dataclasses
import datetime
import os
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from enum import Enum
from functools import partial
from io import BytesIO
from itertools import accumulate, chain, repeat
from struct import Struct
from typing import (
    Any,
    Callable,
    Generic,
    NamedTuple,
    NewType,
    NoReturn,
    SupportsFloat,
    SupportsIndex,
    TypeVar,
    Union,
    cast,
    overload,
)

from kimberlite._arrow import ArrowSource, EventTable, page_capsule, with_offsets
from kimberlite._attributes import (
    NO_VALUES,
    Appendable,
    AttributeColumns,
    HasAttributes,
    NewEvent,
    Values,
    new_event_of,
    utc,
)
from kimberlite._error_base import AppendKey
from kimberlite._fields import converters
from kimberlite._generated import AtKind, DataClass, LogLevel, Role
from kimberlite._origins import Origins, Source

StreamId = NewType("StreamId", int)
"""A stream's id."""

Offset = NewType("Offset", int)
"""An event's number within its stream, counted from 0 without gaps."""

Position = NewType("Position", int)
"""A point in the database's history: an opaque number that only grows."""

Value = Union[None, bool, int, float, str, bytes]
"""A value in a query's result."""

Param = Union[
    None,
    bool,
    int,
    float,
    str,
    bytes,
    bytearray,
    memoryview,
    datetime.datetime,
    datetime.date,
    Decimal,
    uuid.UUID,
    Enum,
    "os.PathLike[str]",
    SupportsIndex,
    SupportsFloat,
]
"""A parameter of a statement; the package's README lists what each type becomes in SQL."""

Params = Union[Sequence[Param], Mapping[str, Param]]
"""All parameters of a statement: a sequence for ``?``, or a mapping for ``:name``."""

RowT = TypeVar("RowT")


class Place(NamedTuple):
    """A point in the order of a tenant's events; the events from it on come next.

    The order is by position, then stream id, then offset, and places compare in the same way.
    """

    position: Position
    """A position."""
    stream_id: StreamId
    """A stream within that position."""
    offset: Offset
    """An offset of that stream."""


class _EventFields(NamedTuple):
    offset: Offset
    """Its offset in the stream."""
    data: bytes
    """Its bytes."""
    timestamp_ns: int
    """When it was committed, in nanoseconds since the Unix epoch."""


class Event(_EventFields, HasAttributes):
    """One event of a stream.

    It is a named tuple of ``offset``, ``data`` and ``timestamp_ns``: only these are unpacked and
    compared. Its attributes are properties, which are None if it lacks them. Only the events of a
    filter or a follower say where they are and who wrote them: see ``SourcedEvent``.
    """

    __slots__ = ()

    @property
    def timestamp(self) -> datetime.datetime:
        """When it was committed, in UTC, to the microsecond."""
        return utc(self.timestamp_ns)

    @property
    def stream_id(self) -> StreamId | None:
        """Its stream, if it is a ``SourcedEvent``."""
        return None

    @property
    def stream(self) -> str | None:
        """The name of its stream, if it is a ``SourcedEvent``."""
        return None

    @property
    def position(self) -> Position | None:
        """The position of its append, if it is a ``SourcedEvent``."""
        return None

    @property
    def written_by(self) -> str | None:
        """The principal who wrote it, if it is a ``SourcedEvent``."""
        return None

    @property
    def acting_for(self) -> str | None:
        """The person for whom it was written, if it is a ``SourcedEvent``."""
        return None

    @property
    def purpose(self) -> str | None:
        """Why it was written, if it is a ``SourcedEvent``."""
        return None

    @property
    def next_place(self) -> Place | None:
        """The place right after it, if it is a ``SourcedEvent``."""
        return None

    def to_new_event(self) -> NewEvent:
        """Returns its data and attributes, to append them to another stream."""
        return new_event_of(self.data, self._values)


class _EventWithAttributes(Event):
    """An event with room for attributes, which makes it larger than those without."""

    def _replace(self, /, **fields: Any) -> Event:  # type: ignore[override]  # pyright: ignore[reportIncompatibleMethodOverride]
        event = tuple.__new__(type(self), Event(*self)._replace(**fields))
        vars(event).update(vars(self))
        return event

    __replace__ = _replace

    def __repr__(self) -> str:
        return f"{repr(Event(*self))[:-1]}{self._shown_attributes()})"


# Error messages name the class as programs know it.
_EventWithAttributes.__name__ = "Event"


def _event_with(fields: Iterable[object], values: Values) -> Event:
    event: Any = tuple.__new__(_EventWithAttributes, fields)
    event._values = values
    return event  # type: ignore[no-any-return]


class SourcedEvent(_EventWithAttributes):
    """An event of a filter or a follower, which also says where it is and who wrote it.

    As with every event, ``==`` compares only the offset, the data and the commit time.
    """

    _origin: Source
    _position: Position

    @property
    def stream_id(self) -> StreamId:
        """Its stream."""
        return StreamId(self._origin.stream_id)

    @property
    def stream(self) -> str:
        """The name of its stream."""
        return self._origin.stream

    @property
    def position(self) -> Position:
        """The position of its append, which other events may share."""
        return self._position

    @property
    def written_by(self) -> str | None:
        """The principal of the writer's token; None if the database did not record it."""
        return self._origin.written_by

    @property
    def acting_for(self) -> str | None:
        """The person for whom it was written, as the writer claims."""
        return self._origin.acting_for

    @property
    def purpose(self) -> str | None:
        """Why it was written, as the writer claims."""
        return self._origin.purpose

    @property
    def next_place(self) -> Place:
        """The place right after it, to follow from or to commit."""
        return Place(self._position, self.stream_id, Offset(self.offset + 1))

    def __repr__(self) -> str:
        return f"Sourced{super().__repr__()[:-1]}, stream={self.stream!r})"


def _sourced_event(
    fields: Iterable[object], values: Values, position: int, source: Source
) -> Event:
    event: Any = tuple.__new__(SourcedEvent, fields)
    event._values, event._position, event._origin = values, position, source
    return event  # type: ignore[no-any-return]


# Does the same as Event(…), but in C, which takes a third of the time.
_new_event = cast("Callable[[tuple[int, bytes, int]], Event]", partial(tuple.__new__, Event))

# How many events of equal length are unpacked in one step.
_TOGETHER = 100


class Page(Sequence[Event], ArrowSource):
    """Events that were read together, in order: a sequence of ``Event``.

    The ``Event`` objects are created only when they are accessed. The columns, ``data``,
    ``lengths`` and ``timestamps_ns``, are views without copies, for functions such as
    ``numpy.frombuffer``; they keep the page's memory alive. Only the events have the attributes;
    neither these columns nor those for Arrow do.

    The events of a filter or a follower are of the class ``SourcedEvent``, and their ``offsets``
    may have gaps. A follower's are of many streams, so its ``end_offset`` and ``next_offset`` mean
    nothing.
    """

    __slots__ = (
        "_attributes",
        "_data",
        "_ends",
        "_lens",
        "_origins",
        "_timestamps",
        "first_offset",
        "next_offset",
        "position",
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
        self._attributes = attributes
        self._data = data
        self._lens = lens
        self._timestamps = timestamps
        self._ends: list[int] | None = None
        self.first_offset = Offset(first_offset)
        """The offset of the first event."""
        self.next_offset = Offset(next_offset)
        """The stream's next offset at the time of the read."""
        self.position = Position(position)
        """The position that the page reflects."""

    @property
    def end_offset(self) -> Offset:
        """Where the next read continues: after the last event, and any that a filter left out."""
        if self._origins is not None:
            return Offset(self._origins.end_offset)
        return Offset(self.first_offset + len(self._lens))

    @property
    def offsets(self) -> Sequence[int]:
        """The offset of each event."""
        if self._origins is not None:
            return tuple(self._origins.offsets)
        return range(self.first_offset, self.end_offset)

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
        # A map over three columns runs no Python code for each event.
        fields = zip(self.offsets, self.payloads(), self._timestamps)
        if (origins := self._origins) is not None:
            values = self._attributes or repeat(NO_VALUES)
            return map(_sourced_event, fields, values, origins.positions, origins.sources)
        if self._attributes is None:
            return map(_new_event, fields)
        return map(_event_with, fields, self._attributes)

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
        if (origins := self._origins) is not None:
            fields = origins.offsets[i], data, self._timestamps[i]
            values = NO_VALUES if self._attributes is None else self._attributes[i]
            return _sourced_event(fields, values, origins.positions[i], origins.sources[i])
        event = Event(Offset(self.first_offset + i), data, self._timestamps[i])
        return event if self._attributes is None else _event_with(event, self._attributes[i])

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
        return _page_of, (self.first_offset, *columns, self.next_offset, self.position, *rest)

    def __repr__(self) -> str:
        # This leaves out the data, because it may end up in a log.
        size = len(self._data)
        return f"Page({len(self)} events from offset {self.first_offset}, {size} bytes)"


def _page_of(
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


@dataclasses.dataclass(frozen=True)
class AppendResult:
    """The result of an append."""

    first_offset: Offset
    """The offset of the first event."""
    count: int
    """The number of events appended."""
    timestamp_ns: int
    """When they were committed, in nanoseconds since the Unix epoch."""
    position: Position
    """The position of the append."""


class Append(NamedTuple):
    """One append of a transaction."""

    stream_id: StreamId
    """The stream."""
    events: Iterable[Appendable]
    """Its events, as for ``append``."""
    expected_offset: int | None = None
    """The next offset that the stream must have; None for any."""


@dataclasses.dataclass(frozen=True)
class TransactResult:
    """The result of a transaction."""

    first_offsets: tuple[Offset, ...]
    """For each append, the offset of its first event."""
    timestamp_ns: int
    """When it was committed, in nanoseconds since the Unix epoch."""
    position: Position
    """Its position, which no other events have."""


@dataclasses.dataclass(frozen=True)
class ReaderInfo:
    """Information about a named reader."""

    name: str
    """Its name."""
    principal: str
    """Whose it is."""
    place: Place
    """Where it continues."""
    lag_events: int
    """The number of events from there on in the streams that it follows, of any type or subject."""
    lag_ms: int
    """How long ago the first of them was committed; 0 without any."""
    is_active: bool
    """Whether it has an owner now."""


@dataclasses.dataclass(frozen=True)
class StreamInfo:
    """Information about a stream."""

    stream_id: StreamId
    """Its id."""
    name: str
    """Its name."""
    data_class: DataClass
    """The class of its data."""
    next_offset: Offset
    """The offset that the next event will get, which is also the number of events."""
    created_ns: int
    """When it was created, in nanoseconds since the Unix epoch."""
    last_timestamp_ns: int
    """When its newest event was committed; 0 if it has no events."""
    data_bytes: int
    """The size of its event data, in bytes."""
    head: bytes
    """The last hash of its chain: 32 bytes."""

    @property
    def created(self) -> datetime.datetime:
        """When it was created, in UTC."""
        return utc(self.created_ns)


@dataclasses.dataclass(frozen=True)
class Verification:
    """The result of verifying a stream's hash chain."""

    valid: bool
    """Whether every block matches the chain."""
    count: int
    """The number of events verified."""
    first_bad_offset: Offset | None
    """The first offset of the block that does not match the chain; None if all blocks match."""
    head: bytes
    """The last hash of the chain that was verified: 32 bytes."""
    position: Position
    """The position that the result reflects."""


@dataclasses.dataclass(frozen=True)
class Column:
    """A result column."""

    name: str
    """Its name or alias."""
    declared_type: str
    """INTEGER, REAL, TEXT or BLOB if it comes straight from a table; otherwise empty."""


class _RepeatedName(str):
    """A column name that occurs twice, as ``keys`` returns it, for ``dict(row)`` to look up."""

    __slots__ = ()


def index_by_name(columns: Sequence[Column]) -> dict[str, int]:
    """Maps names to indexes; a repeated name has the negative index of its last column."""
    indexes: dict[str, int] = {}
    for index, column in enumerate(columns):
        indexes[column.name] = index - len(columns) if column.name in indexes else index
    return indexes


class Row:
    """One row of a result. Access values by name, ``row["id"]``, or by index, ``row[0]``.

    If several columns share a name, accessing it raises a KeyError; ``dict(row)`` has the last one.
    """

    __slots__ = ("_indexes", "_values")

    def __init__(self, values: tuple[Value, ...], indexes: Mapping[str, int]) -> None:
        self._values = values
        self._indexes = indexes

    # The type is Any because only the author of the statement knows what a column contains. To let
    # a type checker know it too, use row_type.
    @overload
    def __getitem__(self, index: int | str) -> Any: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Any, ...]: ...
    def __getitem__(self, index: int | str | slice) -> Any:
        if isinstance(index, str):
            try:
                column = self._indexes[index]
            except KeyError:
                names = ", ".join(self._indexes)
                raise KeyError(f"there is no column {index!r}; the columns are: {names}") from None
            if column < 0 and not isinstance(index, _RepeatedName):
                raise KeyError(
                    f"several columns are called {index!r}; give each its own name with AS,"
                    " or use an index"
                )
            return self._values[column]
        return self._values[index]

    def __len__(self) -> int:
        return len(self._values)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._values)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Row):
            return self._values == other._values and list(self._indexes) == list(other._indexes)
        return self._values == other if isinstance(other, tuple) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._values)

    def keys(self) -> list[str]:
        """Returns the names of the columns; ``dict(row)`` relies on it."""
        return [_RepeatedName(name) if index < 0 else name for name, index in self._indexes.items()]

    def as_tuple(self) -> tuple[Any, ...]:
        """Returns the values in order."""
        return self._values

    def as_dict(self) -> dict[str, Any]:
        """Returns the values by name."""
        return {name: self._values[index] for name, index in self._indexes.items()}

    def __repr__(self) -> str:
        cells = ", ".join(f"{name}={self._values[i]!r}" for name, i in self._indexes.items())
        return f"Row({cells})"


class QueryResult(Sequence[RowT], ArrowSource, Generic[RowT]):
    """The rows of a query, each a Row or an object of the requested row type.

    The rows are created on first access, which is no longer possible in a forked child. Columns,
    from ``to_arrow()``, ``to_pandas()``, ``to_polars()`` or any consumer of PyCapsules, need no
    Python object for each value. Every column then has a single type; if a value does not match the
    others, InvalidArgumentError names its row and column.

    For JSON, convert the rows to dicts, ``[dict(row) for row in result]``, or use a ``row_type``.
    """

    __slots__ = ("_made", "_make", "_source", "columns", "position")

    def __init__(
        self,
        rows: Callable[[], list[RowT]],
        source: Callable[[object | None], object],
        columns: tuple[Column, ...],
        position: Position,
    ) -> None:
        self._made: list[RowT] | None = None
        self._make = rows
        self._source = source
        self.columns = columns
        """The columns in order."""
        self.position = position
        """The position that the result reflects."""

    @property
    def _rows(self) -> list[RowT]:
        if self._made is None:
            # Two threads may do this at once, which is harmless: their rows are equal.
            self._made = self._make()
        return self._made

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the result as a PyCapsule of Arrow's C stream, in the requested types."""
        return self._source(requested_schema)

    @overload
    def __getitem__(self, index: int) -> RowT: ...
    @overload
    def __getitem__(self, index: slice) -> list[RowT]: ...
    def __getitem__(self, index: int | slice) -> RowT | list[RowT]:
        return self._rows[index]

    def __reduce__(self) -> tuple[Any, ...]:
        return _result_of, (self._rows, self.columns, self.position)

    def __len__(self) -> int:
        return len(self._rows)

    def __iter__(self) -> Iterator[RowT]:
        return iter(self._rows)

    def keys(self) -> NoReturn:
        """Raises an error for ``dict(result)``, which could otherwise succeed by accident."""
        raise TypeError("a result has rows, not keys; for JSON use [dict(row) for row in result]")

    def __repr__(self) -> str:
        names = ", ".join(column.name for column in self.columns)
        return f"QueryResult(columns=[{names}], rows={len(self)})"


def _result_of(
    rows: list[Any], columns: tuple[Column, ...], position: Position
) -> QueryResult[Any]:
    """Restores a pickled result."""

    def source(_requested_schema: object | None) -> object:
        raise TypeError(
            "a result that was pickled has only rows; convert it to columns before pickling"
        )

    return QueryResult(lambda: rows, source, columns, position)


def into(
    row_type: type[RowT], columns: tuple[Column, ...], rows: list[tuple[Value, ...]]
) -> list[RowT]:
    """Converts rows to objects of a dataclass or named tuple with fields named like the columns."""
    if not isinstance(row_type, type):
        kind = type(row_type).__name__
        raise TypeError(f"row_type must be a dataclass or a named tuple class, not {kind}")
    names = [column.name for column in columns]
    if dataclasses.is_dataclass(row_type):
        fields = [f for f in dataclasses.fields(row_type) if f.init]
        required = [
            f.name
            for f in fields
            if f.default is dataclasses.MISSING and f.default_factory is dataclasses.MISSING
        ]
        known = [f.name for f in fields]
    else:
        known = list(getattr(row_type, "_fields", ()))
        defaults: Mapping[str, Any] = getattr(row_type, "_field_defaults", {})
        required = [name for name in known if name not in defaults]
    missing = [name for name in required if name not in names]
    if not known or missing:
        raise TypeError(
            f"row_type {row_type.__name__} needs {', '.join(missing) or 'fields'}; the query has"
            f" {', '.join(names)}. Use AS to name the columns like the fields"
        )
    wanted = [(i, name) for i, name in enumerate(names) if name in known]
    for i, name in wanted:
        if name in names[:i]:
            raise TypeError(
                f"row_type {row_type.__name__}: the query returns {name} more than once; give each"
                " column its own name with AS"
            )
    convert = converters(row_type, known)
    if not any(name in convert for _, name in wanted):
        return [row_type(**{name: row[i] for i, name in wanted}) for row in rows]
    as_is = [(i, name) for i, name in wanted if name not in convert]
    changed = [(i, name, convert[name]) for i, name in wanted if name in convert]
    return [
        row_type(
            **{name: row[i] for i, name in as_is},
            **{name: change(row[i]) for i, name, change in changed},
        )
        for row in rows
    ]


__all__ = [
    "Append",
    "AppendKey",
    "AppendResult",
    "AtKind",
    "Column",
    "DataClass",
    "Event",
    "EventTable",
    "LogLevel",
    "NewEvent",
    "Offset",
    "Page",
    "Param",
    "Params",
    "Place",
    "Position",
    "QueryResult",
    "ReaderInfo",
    "Role",
    "Row",
    "SourcedEvent",
    "StreamId",
    "StreamInfo",
    "TransactResult",
    "Value",
    "Verification",
]

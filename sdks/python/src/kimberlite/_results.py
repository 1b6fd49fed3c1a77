"""The results that are dataclasses. Importing dataclasses is slow, so this loads on demand."""

from __future__ import annotations

import dataclasses
import datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Optional, Union

from kimberlite._attributes import utc
from kimberlite._events import Offset, Place, Position, StreamId
from kimberlite._generated import DataClass
from kimberlite._generated_abi import NO_OFFSET, REPEAT_NO, REPEAT_YES

if TYPE_CHECKING:
    from kimberlite._records import Reader

Value = Union[None, bool, int, float, Decimal, str, bytes]
"""A value in a query's result."""

_REPEATED = {REPEAT_NO: False, REPEAT_YES: True}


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
    repeated: Optional[bool] = dataclasses.field(default=False, compare=False)
    """Whether an idempotent append found its events already stored.

    It is None if the server did not report it. A repeat equals the original.
    """


@dataclasses.dataclass(frozen=True)
class TransactResult:
    """The result of a transaction."""

    first_offsets: tuple[Offset, ...]
    """For each append, the offset of its first event."""
    timestamp_ns: int
    """When it was committed, in nanoseconds since the Unix epoch."""
    position: Position
    """Its position, which no other events have."""
    repeated: Optional[bool] = dataclasses.field(default=False, compare=False)
    """Whether an idempotent transaction found its events already stored.

    It is None if the server did not report it. A repeat equals the original.
    """


def append_result(fields: tuple[Any, ...]) -> AppendResult:
    return AppendResult(fields[0], fields[1], fields[2], fields[3], _REPEATED.get(fields[4]))


def transact_result(fields: tuple[Any, ...]) -> TransactResult:
    return TransactResult(fields[0], fields[1], fields[2], _REPEATED.get(fields[3]))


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
    """The offset of the next event: the number of events, including expired ones."""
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
    first_bad_offset: Optional[Offset]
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


def read_reader_info(r: Reader) -> ReaderInfo:
    name, principal, at = r.text(), r.text(), r.nested()
    place = Place._make((at.number(), at.number(), at.number()))
    is_active = r.flag()
    return ReaderInfo(name, principal, place, r.number(), r.number(), is_active)


def read_verification(r: Reader) -> Verification:
    valid, count, bad = r.flag(), r.number(), r.number()
    first_bad = None if bad == NO_OFFSET else Offset(bad)
    return Verification(valid, count, first_bad, r.data(), Position(r.number()))

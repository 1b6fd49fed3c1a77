"""Packs the events of an append into the library's columns."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Any, Final

from kimberlite._attributes import BITS, NO_EXTRAS, Appendable, NewEvent
from kimberlite._generated import LimitExceededError

BATCH_EVENTS: Final = 5000
"""The default number of events in each append of an import."""

# What can be iterated over, but is not a batch.
_SINGLE: Final = (bytes, bytearray, memoryview, str, NewEvent)


def listed(events: Iterable[Appendable], name: str) -> Sequence[Appendable]:
    """Returns a batch as a list, and refuses a single event."""
    if isinstance(events, _SINGLE) or not isinstance(events, Iterable):
        raise TypeError(f"{name} must be a list of bytes or NewEvent, not {type(events).__name__}")
    return list(events)


def packed(events: Iterable[Appendable]) -> tuple[bytes, bytes, int, int]:
    """Returns a batch as the library takes it: data, lens, count and the set of attributes."""
    if not isinstance(events, (list, tuple)):
        events = listed(events, "events")
    if not (events and isinstance(events[0], NewEvent)):
        try:
            data, lens = _joined(events)
        except TypeError:
            if not any(isinstance(event, NewEvent) for event in events):
                raise
        else:
            return data, lens, len(lens) // 4, 0
    # This is a copy, so that the columns have one length even if another thread changes the list.
    batch = list(events)
    try:
        return _packed_with_attributes(batch)
    except AttributeError:
        # The batch mixes both kinds. Joining it names any event that is of neither.
        _joined([b"" if isinstance(event, NewEvent) else event for event in batch])
        return _packed_with_attributes(
            [e if isinstance(e, NewEvent) else NewEvent(e) for e in batch]
        )


def _packed_with_attributes(events: list[Any]) -> tuple[bytes, bytes, int, int]:
    count = len(events)
    columns = [[event._type for event in events], [event._subject for event in events]]
    extras = [event._extras for event in events]
    if extras.count(NO_EXTRAS) != count:
        columns += ([values[i] for values in extras] for i in range(len(NO_EXTRAS)))
    parts = [_joined_bytes([event._data for event in events])]
    attributes = 0
    for bit, column in zip(BITS, columns):
        if column[0] == column[-1] and column.count(column[0]) == count:
            if not column[0]:
                continue
            value, length = _joined(column[:1])
            parts.append((value * count, length * count))
        else:
            parts.append(_joined_bytes(column))
        attributes |= bit
    data, lens = map(b"".join, zip(*parts))
    return data, lens, count, attributes


def _joined_bytes(values: list[bytes]) -> tuple[bytes, bytes]:
    """Like ``_joined``, for the values of a NewEvent, whose types are already checked."""
    try:
        short_lens = bytearray(map(len, values))
    except ValueError:
        return _joined(values)
    # Each length is the first byte of a little-endian number.
    lens = bytearray(4 * len(values))
    lens[::4] = short_lens
    return b"".join(values), bytes(lens)


def _joined(events: Sequence[Any]) -> tuple[bytes, bytes]:
    """Returns values as one block of bytes, and the length of each as 32 bits."""
    try:
        data = b"".join(events)
        lens = list(map(len, events))
        count = len(lens)
        if count and lens[0] * count == len(data) and lens.count(lens[0]) == count:
            return data, struct.pack("=I", lens[0]) * count
        if sum(lens) != len(data):
            # A memoryview's len() counts elements, which are not always bytes.
            lens = [memoryview(event).nbytes for event in events]
        # This takes a third less time than an array.
        return data, struct.Struct(f"={len(lens)}I").pack(*lens)
    except (TypeError, BufferError):
        raise _unfit(events) from None
    except struct.error:
        raise LimitExceededError("events contains an event of 4 GiB or more") from None


def _unfit(batch: Sequence[Any]) -> TypeError:
    """Returns the error for a batch in which at least one event has the wrong type."""
    for index, event in enumerate(batch):
        try:
            view = memoryview(event)
        except TypeError:
            kind = type(event).__name__
            return TypeError(
                f"events[{index}] must be bytes, bytearray, memoryview or NewEvent, not {kind}"
            )
        if not view.c_contiguous or view.ndim == 0:
            return TypeError(
                f"events[{index}] is not contiguous in memory; convert it with bytes(…)"
            )
    return TypeError("events changed while they were being appended")

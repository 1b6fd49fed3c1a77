"""Packs the events of an append into the library's columns."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Any, Final, cast

from kimberlite._accelerator import accelerated
from kimberlite._attributes import BITS, NO_EXTRAS, Appendable, NewEvent, values_of
from kimberlite._generated import LimitExceededError

BATCH_EVENTS: Final = 5000
"""The default number of events in each append of an import."""

Packed = tuple[bytes, bytes, int, int]
"""Events as the C ABI takes them: data, lens, count and the set of attributes."""

Batch = object
"""``Packed`` events, or a capsule in which native code keeps them ready to be sent."""

# What can be iterated over, but is not a batch.
_SINGLE: Final = (bytes, bytearray, memoryview, str, NewEvent)


def listed(events: Iterable[Appendable], name: str) -> Sequence[Appendable]:
    """Returns a batch as a list, and refuses a single event."""
    if isinstance(events, _SINGLE) or not isinstance(events, Iterable):
        raise TypeError(f"{name} must be a list of bytes or NewEvent, not {type(events).__name__}")
    return list(events)


@accelerated(NewEvent, NO_EXTRAS)
def batch_of(events: Iterable[Appendable], /) -> tuple[Batch, int]:
    """Returns the batch of an append, and its number of events."""
    if type(events) not in (list, tuple):
        return batch_of(listed(events, "events"))
    batch = packed(events)
    return batch, batch[2]


@accelerated()
def to_packed(batch: Batch, /) -> Packed:
    """Converts a batch of either kind."""
    return cast("Packed", batch)


@accelerated(NewEvent, NO_EXTRAS)
def packed(events: Iterable[Appendable], /) -> Packed:
    """Copies events into columns."""
    if type(events) not in (list, tuple):
        return packed(listed(events, "events"))
    # This is a copy, so that the columns have one length even if another thread changes the list.
    batch = list(events)
    values = [data_of(event, index) for index, event in enumerate(batch)]
    attributes = 0
    for bit, column in zip(BITS, zip(*map(values_of, batch))):
        if any(column):
            attributes |= bit
            values += map(memoryview, column)
    try:
        lens = struct.pack(f"={len(values)}I", *[value.nbytes for value in values])
    except struct.error:
        raise LimitExceededError("events contains an event of 4 GiB or more") from None
    return b"".join(values), lens, len(batch), attributes


def data_of(event: Any, index: int) -> memoryview:
    """Returns the data of an event to append; an error names its index."""
    try:
        view = memoryview(event._data if isinstance(event, NewEvent) else event)  # pyright: ignore[reportPrivateUsage]
    except TypeError:
        kind = type(event).__name__
        raise TypeError(
            f"events[{index}] must be bytes, bytearray, memoryview or NewEvent, not {kind}"
        ) from None
    # NumPy's numbers are buffers without dimensions.
    if not view.c_contiguous or (view.ndim == 0 and not isinstance(event, memoryview)):
        raise TypeError(f"events[{index}] is not contiguous in memory; convert it with bytes(…)")
    return view

"""The operation that appends to several streams at once."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain
from typing import Any, Union

from kimberlite import _operations as operations
from kimberlite._abi import STREAM_PART, TRANSACTED
from kimberlite._attributes import Appendable
from kimberlite._completions import Completion, Operation
from kimberlite._generated import InvalidArgumentError
from kimberlite._native import string_at, u64
from kimberlite.types import Append, AppendKey, Position, StreamId, TransactResult

Appends = Iterable[
    Union[
        Append,
        tuple[StreamId, Iterable[Appendable]],
        tuple[StreamId, Iterable[Appendable], Union[int, None]],
    ]
]
"""The appends of a transaction: each an ``Append``, or a tuple of its fields."""

Conditions = Iterable[tuple[StreamId, int]]
"""Streams, each with the next offset that it must have."""


def transact_key(key: AppendKey) -> AppendKey:
    """Checks a key; the library takes one of zeros for none, and would append a second time."""
    checked = operations.append_key(key)
    if checked.producer_id == 0:
        raise InvalidArgumentError("key.producer_id is 0; a producer's id is at least 1")
    return checked


def transact(
    client: int,
    appends: Appends,
    unchanged: Conditions,
    timeout_ms: int | None,
    key: AppendKey | None = None,
) -> Operation[TransactResult]:
    parts: list[bytes] = []
    batches: list[tuple[Appendable, ...]] = []
    for name, fields in _tuples(appends, "appends", (2, 3), "Append(stream_id, events)"):
        stream_id, events, expected_offset = Append(*fields)
        batches.append(tuple(operations.listed(events, f"{name}.events")))
        expected = operations.expected(expected_offset, f"{name}.expected_offset")
        parts.append(
            STREAM_PART.pack(u64(stream_id, f"{name}.stream_id"), expected, len(batches[-1]))
        )
    for name, (stream_id, offset) in _tuples(unchanged, "unchanged", (2,), "(stream_id, offset)"):
        parts.append(STREAM_PART.pack(u64(stream_id, f"{name}[0]"), u64(offset, f"{name}[1]"), 0))
    data, lens, _, attributes = _packed(batches)
    arguments = (
        *(key or (0, 0)), b"".join(parts), len(batches), len(parts) - len(batches),
        data, len(data), lens, attributes, operations.call_options(timeout_ms),
    )  # fmt: skip
    return Operation(operations.library_for(data).kmb_submit_transact, client, arguments, _decode)


def _tuples(
    items: Iterable[Any], name: str, lengths: tuple[int, ...], form: str
) -> Iterable[tuple[str, Any]]:
    """Yields each item with its name for errors, if it has one of the lengths."""
    if not isinstance(items, Iterable):
        raise TypeError(f"{name} must be a list of {form}, not {type(items).__name__}")
    for index, item in enumerate(items):
        fields: Any = item
        if not isinstance(item, (tuple, list)) or len(fields) not in lengths:
            raise TypeError(f"{name}[{index}] must be {form}, in a list even if it is the only one")
        yield f"{name}[{index}]", fields


def _packed(batches: list[tuple[Appendable, ...]]) -> tuple[bytes, bytes, int, int]:
    """Packs the events of all appends as one batch; an error names the append."""
    try:
        return operations.packed(list(chain.from_iterable(batches)))
    except TypeError:
        for index, batch in enumerate(batches):
            try:
                operations.packed(batch)
            except TypeError as error:
                raise TypeError(f"appends[{index}].{error}") from None
        raise


def _decode(completion: Completion) -> TransactResult:
    address, count, position, timestamp_ns = TRANSACTED.unpack(
        string_at(completion.result, TRANSACTED.size)
    )
    offsets: Any = memoryview(string_at(address, count * 8)).cast("Q")
    return TransactResult(tuple(offsets), timestamp_ns, Position(position))


__all__ = ["Appends", "Conditions", "transact", "transact_key"]

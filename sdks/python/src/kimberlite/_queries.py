"""Queries: passes statements to the library, and converts rows to Python values."""

from __future__ import annotations

import ctypes
import datetime
import struct
from array import array
from collections import deque
from functools import partial
from typing import Any, Callable, Final, TypeVar

from kimberlite._abi import (
    CELL_OFFSET_SHIFT,
    CELLS,
    QUERY_PARAM_BYTES,
    QUERY_RESULT,
)
from kimberlite._arrow import capsule, schema_address
from kimberlite._completions import Completion, Operation, adopted
from kimberlite._generated import AtKind, InvalidArgumentError, ValueType
from kimberlite._native import U64_MAX, check, quick, string_at, u64, utf8, waiting
from kimberlite._operations import call_options, next_item
from kimberlite._params import packed_params
from kimberlite.types import Column, Params, Position, Value

T = TypeVar("T")

_NOW: Final = int(AtKind.NOW), 0

_F64: Final = struct.Struct("=d")
_U64: Final = struct.Struct("=Q")
_LEN_MASK: Final = (1 << CELL_OFFSET_SHIFT) - 1


class RawResult:
    """A result in the library's memory; freed once nothing refers to it."""

    def __init__(self, completion: Completion) -> None:
        """Takes ownership of the completion's result."""
        self._address = 0
        columns, position = _head(completion.result)
        self.columns: tuple[Column, ...] = columns
        self.position: Position = position
        # The completion gives up the result first: an interrupt between these lines may leak it,
        # but can never free it twice.
        address, completion.result = completion.result, 0
        self._address = address

    def cells(self) -> list[tuple[Value, ...]]:
        """Returns the rows as Python values."""
        return _cells(self._address)

    def arrow(self, requested_schema: object | None) -> object:
        """Returns the columns as a PyCapsule."""
        schema = schema_address(requested_schema)
        # This copies the values; other Python threads may run meanwhile.
        return capsule(
            lambda stream, detail: waiting.kmb_query_result_arrow(
                self._address, schema, stream, detail
            )
        )

    def __del__(self, _free: Any = quick.kmb_query_result_free) -> None:
        _free(self._address)


def as_of(
    position: int | None, timestamp: datetime.datetime | None, timestamp_ns: int | None
) -> tuple[int, int]:
    """Returns the moment that a query sees, from the one argument that specifies it."""
    if sum(x is not None for x in (position, timestamp, timestamp_ns)) != 1:
        raise TypeError("pass exactly one of position, timestamp and timestamp_ns")
    if position is not None:
        return AtKind.POSITION, u64(position, "position")
    if timestamp_ns is not None:
        return AtKind.TIMESTAMP, u64(timestamp_ns, "timestamp_ns")
    if not isinstance(timestamp, datetime.datetime):
        raise TypeError(
            f"timestamp must be a datetime, not {type(timestamp).__name__};"
            " timestamp_ns takes a number"
        )
    if timestamp.tzinfo is None:
        raise TypeError("timestamp has no time zone; use datetime.now(timezone.utc) or the like")
    epoch = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)
    # The end of the microsecond, so that a query at an event's own time includes the event.
    nanoseconds = (timestamp - epoch) // datetime.timedelta(microseconds=1) * 1000 + 999
    return AtKind.TIMESTAMP, u64(nanoseconds, "timestamp in nanoseconds since the Unix epoch")


def _columns(result: int, count: int) -> tuple[Column, ...]:
    text = ctypes.c_void_p()
    size = ctypes.c_size_t()
    detail = ctypes.c_void_p()

    def text_of(function: Any, column: int) -> str:
        code = function(
            result, column, ctypes.byref(text), ctypes.byref(size), ctypes.byref(detail)
        )
        check(code, detail)
        return string_at(text.value, size.value).decode()

    return tuple(
        Column(
            text_of(quick.kmb_query_result_column_name, i),
            text_of(quick.kmb_query_result_column_type, i),
        )
        for i in range(count)
    )


def _cells(result: int) -> list[tuple[Value, ...]]:
    """Returns every row, from the packed cells."""
    raw = ctypes.create_string_buffer(CELLS.size)
    detail = ctypes.c_void_p()
    check(quick.kmb_query_result_cells(result, raw, ctypes.byref(detail)), detail)
    rows, columns, types_at, values_at, heap_at, heap_len = CELLS.unpack(raw.raw)
    count = rows * columns
    if not count:
        return [()] * rows
    kinds = string_at(types_at, count)
    numbers = array("q", string_at(values_at, count * 8))
    heap = string_at(heap_at, heap_len)
    # A plain number is faster to compare than a member of an enum.
    int64 = int(ValueType.INT64)
    values = [
        number if kind == int64 else _cell(kind, number & U64_MAX, heap)
        for kind, number in zip(kinds, numbers)
    ]
    # Zipping the same iterator once per column splits the values into rows.
    return list(zip(*[iter(values)] * columns))


def _cell(kind: int, number: int, heap: bytes) -> Value:
    if kind == ValueType.NULL:
        return None
    if kind == ValueType.FLOAT64:
        value: float = _F64.unpack(_U64.pack(number))[0]
        return value
    if kind == ValueType.BOOL:
        return bool(number)
    start = number >> CELL_OFFSET_SHIFT
    data = heap[start : start + (number & _LEN_MASK)]
    return data.decode() if kind == ValueType.STRING else data


def _head(result: int) -> tuple[tuple[Column, ...], Position]:
    """Returns a query result's columns and position."""
    _, _, column_count = QUERY_RESULT.unpack(string_at(result, QUERY_RESULT.size))
    position = ctypes.c_uint64()
    detail = ctypes.c_void_p()
    code = quick.kmb_query_result_position(result, ctypes.byref(position), ctypes.byref(detail))
    check(code, detail)
    return _columns(result, column_count), Position(position.value)


def query(
    client: int,
    sql: str,
    params: Params,
    timeout_ms: int | None,
    min_position: int = 0,
    stale: bool = False,
    at: tuple[int, int] = _NOW,
) -> Operation[RawResult]:
    call = call_options(timeout_ms, min_position, stale)
    arguments, keep = _statement(sql, params, at, call)
    return Operation(quick.kmb_submit_query, client, arguments, RawResult, keep=keep)


def query_cursor(
    client: int,
    sql: str,
    params: Params,
    timeout_ms: int | None,
    adopt: Callable[[int], T],
) -> Operation[T]:
    arguments, keep = _statement(sql, params, _NOW, call_options(timeout_ms))
    decode = partial(adopted, adopt)
    return Operation(quick.kmb_submit_query_cursor, client, arguments, decode, keep=keep)


def _statement(
    sql: str, params: Params, at: tuple[int, int], call: bytes | None
) -> tuple[tuple[object, ...], object]:
    """Returns the arguments of a query, and the parameters' bytes, which it reads by address."""
    text = utf8(sql, "sql")
    packed, keep = packed_params(params)
    count = len(packed) // QUERY_PARAM_BYTES.size
    return (text, len(text), packed, count, *at, call), keep


def cursor_arrow(cursor: int, rows_wait: bool, requested_schema: object | None) -> object:
    """Returns a PyCapsule of the remaining rows, which closes the cursor at its end."""
    if rows_wait:
        raise InvalidArgumentError(
            "some rows of this cursor have been fetched already; read it either as rows or as Arrow"
        )
    schema = schema_address(requested_schema)
    return capsule(lambda stream, detail: quick.kmb_cursor_arrow(cursor, schema, stream, detail))


def cursor_schema(cursor: int) -> tuple[tuple[Column, ...], Position]:
    """Returns a cursor's columns and position."""
    result = ctypes.c_void_p()
    detail = ctypes.c_void_p()
    try:
        code = quick.kmb_cursor_schema(cursor, ctypes.byref(result), ctypes.byref(detail))
        check(code, detail)
        return _head(result.value or 0)
    finally:
        if result:
            quick.kmb_query_result_free(result)


def cursor_next(
    cursor: int, arrived: deque[list[tuple[Value, ...]]]
) -> Operation[list[tuple[Value, ...]] | None]:
    return next_item(
        quick.kmb_submit_cursor_next, cursor, (), lambda done: _cells(done.result), arrived
    )

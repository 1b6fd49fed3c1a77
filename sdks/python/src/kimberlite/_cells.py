"""Describes a query result, and decodes its cells."""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from struct import Struct
from typing import Any, Callable, Final

from kimberlite._accelerator import accelerated
from kimberlite._generated import ValueType
from kimberlite._generated_abi import CELL_OFFSET_SHIFT, CELLS
from kimberlite._memory import struct_from
from kimberlite._native import error_from_detail, quick, string_at

_F64: Final = Struct("=d")
_I64: Final = Struct("=q")
_TIME: Final = Struct("=qq")
_U64: Final = Struct("=Q")
_LEN_MASK: Final = (1 << CELL_OFFSET_SHIFT) - 1


@accelerated()
def describe_result(result: int, /) -> tuple[bytes, int, tuple[bytes, ...], int]:
    """Returns a result's KmbCells, row count, alternating column names and types, and position."""
    cells = struct_from(CELLS, quick.kmb_query_result_cells, result)
    count, width, *_ = cells
    getters = quick.kmb_query_result_column_name, quick.kmb_query_result_column_type
    texts = tuple(_text(get, result, column) for column in range(width) for get in getters)
    (position,) = struct_from(_U64, quick.kmb_query_result_position, result)
    return CELLS.pack(*cells), count, texts, position


def _text(get: Callable[..., int], result: int, column: int) -> bytes:
    text = ctypes.c_void_p()
    (length,) = struct_from(_U64, get, result, column, ctypes.byref(text))
    return string_at(text, length)


def row_values(cells: bytes, start: int, end: int) -> list[tuple[Any, ...]]:
    """Returns the values of a range of rows. The caller keeps their result alive."""
    _, width, kinds_at, numbers_at, heap, _ = CELLS.unpack(cells)
    first, count = start * width, (end - start) * width
    kinds = string_at(kinds_at + first, count)
    numbers = _I64.iter_unpack(string_at(numbers_at + first * _I64.size, count * _I64.size))
    values = [_cell(kind, number, heap) for kind, (number,) in zip(kinds, numbers)]
    return [tuple(values[row * width : (row + 1) * width]) for row in range(end - start)]


def column_times(cells: bytes, column: int, name: str) -> Iterator[tuple[int, ...]]:
    """Returns each row's seconds and nanoseconds; the latter are -1 if it is not a time."""
    count, width, kinds, numbers, heap, heap_len = CELLS.unpack(cells)
    text, times = name.encode(), bytearray(count * _TIME.size)
    out = ctypes.byref(ctypes.c_char.from_buffer(times)) if count else None
    if code := quick.kmb_cells_to_times(
        kinds, numbers, count, width, heap, heap_len, column, text, len(text), out, None
    ):
        raise error_from_detail(code, None)
    return _TIME.iter_unpack(times)


def _cell(kind: int, number: int, heap: int) -> Any:
    if kind == ValueType.INT64:
        return number
    if kind in (ValueType.STRING, ValueType.BYTES):
        data = string_at(heap + (number >> CELL_OFFSET_SHIFT & _LEN_MASK), number & _LEN_MASK)
        return data if kind == ValueType.BYTES else data.decode()
    if kind == ValueType.FLOAT64:
        return _F64.unpack(_I64.pack(number))[0]
    return bool(number) if kind == ValueType.BOOL else None

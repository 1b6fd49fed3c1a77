"""Decodes the cells of a query result, a column at a time."""

from __future__ import annotations

import ctypes
from collections.abc import Iterable
from struct import Struct
from typing import Any, Final

from kimberlite._abi import CELL_OFFSET_SHIFT, CELLS
from kimberlite._generated import ValueType
from kimberlite._memory import MEMORY, Owned, unchecked, window
from kimberlite._native import error_from_detail, quick, string_at

_CellsOut: Any = ctypes.c_char * CELLS.size
_get_cells: Final = unchecked(quick, "kmb_query_result_cells")
_F64: Final = Struct("=d")
_I64: Final = Struct("=q")
_LEN_MASK: Final = (1 << CELL_OFFSET_SHIFT) - 1
# Plain numbers compare faster than members of an enum.
_INT: Final = int(ValueType.INT64)
_FLOAT: Final = int(ValueType.FLOAT64)
_BOOL: Final = int(ValueType.BOOL)
_STRING: Final = int(ValueType.STRING)
_BYTES: Final = int(ValueType.BYTES)


class Cells:
    """The cells of a KmbQueryResult, which stay in the library's memory."""

    __slots__ = ("_heap", "_kinds", "_values", "count", "result", "width")

    def __init__(self, result: Owned) -> None:
        out = _CellsOut()
        if code := _get_cells(result, out, None):
            raise error_from_detail(code, None)
        self.count: int
        self.count, self.width, self._kinds, self._values, self._heap, _ = CELLS.unpack(out)
        self.result = result

    def first_row(self) -> tuple[Any, ...]:
        """Returns the values of the first row, which must exist."""
        row: list[Any] = []
        address = self._values
        for kind in MEMORY[self._kinds : self._kinds + self.width]:
            row.append(self._cell(kind, _I64.unpack_from(MEMORY, address)[0]))
            address += _I64.size
        return tuple(row)

    def rows(self, start: int, end: int) -> Iterable[tuple[Any, ...]]:
        """Returns the values of a range of rows."""
        width = self.width
        first, count = start * width, (end - start) * width
        if not count:
            return [()] * (end - start)
        kinds = string_at(self._kinds + first, count)
        values = memoryview(string_at(self._values + first * 8, count * 8))
        return zip(*[self._column(kinds[i::width], values, i) for i in range(width)])

    def _column(self, kinds: bytes, values: memoryview, index: int) -> list[Any]:
        width, heap = self.width, window(self._heap)
        kind = kinds[0] if kinds.count(kinds[0]) == len(kinds) else None
        if kind == _INT:
            return values.cast("q")[index::width].tolist()
        if kind == _FLOAT:
            return values.cast("d")[index::width].tolist()
        if kind not in (_STRING, _BYTES):
            return list(map(self._cell, kinds, values.cast("q")[index::width]))
        # All supported platforms are little-endian, so the length precedes the offset.
        halves = values.cast("I")
        lens, starts = halves[2 * index :: 2 * width], halves[2 * index + 1 :: 2 * width]
        data = [heap[at : at + size] for at, size in zip(starts.tolist(), lens.tolist())]
        return data if kind == _BYTES else list(map(bytes.decode, data))

    def _cell(self, kind: int, number: int) -> Any:
        if kind == _INT:
            return number
        if kind in (_STRING, _BYTES):
            start = self._heap + (number >> CELL_OFFSET_SHIFT & _LEN_MASK)
            data = MEMORY[start : start + (number & _LEN_MASK)]
            return data if kind == _BYTES else data.decode()
        if kind == _FLOAT:
            return _F64.unpack(_I64.pack(number))[0]
        return bool(number) if kind == _BOOL else None

"""The type objects and constructors of PEP 249, and the conversion of typed columns."""
# ruff: noqa: N802 -- PEP 249 defines the names.

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import date, datetime, time, timedelta, timezone
from typing import Any, Callable, Final

from kimberlite._dbapi_errors import DataError
from kimberlite._rows import Row

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=timezone.utc)

# Polars casts by these codes, so a formatted date must be TEXT. With TIMESTAMPTZ, it would infer
# the type instead, and fail on a column that begins with 100 NULLs.
TYPE_CODES: Final[dict[str | None, str]] = {
    "timestamp": "TIMESTAMP",
    "timestamp_ns": "TIMESTAMP",
    "calendar_date": "DATE",
    "boolean": "BOOLEAN",
    "real": "REAL",
    "integer": "INTEGER",
    "number": "NUMBER",
    "blob": "BLOB",
    **dict.fromkeys(("text", "json", "date", "time", "datetime"), "TEXT"),
}


def decimal_size(kind: str | None) -> tuple[int, int] | None:
    """Returns the precision and scale of a decimal type from DESCRIBE; None for other types."""
    match = re.fullmatch(r"decimal\((\d+),(\d+)\)", kind or "")
    return (int(match[1]), int(match[2])) if match else None


class TypeObject:
    """Equals each type code of a group."""

    def __init__(self, *codes: str) -> None:
        self._codes = codes

    def __eq__(self, other: object) -> bool:
        return other is self or other in self._codes

    def __hash__(self) -> int:
        return hash(self._codes)


STRING: Final = TypeObject("TEXT")
BINARY: Final = TypeObject("BLOB")
NUMBER: Final = TypeObject("INTEGER", "REAL", "DECIMAL", "NUMBER", "BOOLEAN")
DATETIME: Final = TypeObject("TIMESTAMP", "DATE")
ROWID: Final = TypeObject()


def Binary(data: bytes | bytearray | memoryview) -> bytes:
    """Returns a blob parameter."""
    return bytes(memoryview(data))


def Date(year: int, month: int, day: int) -> date:
    """Returns a date parameter."""
    return date(year, month, day)


def Time(hour: int, minute: int, second: int) -> str:
    """Returns a time of day as SQL's ``time()`` formats it."""
    return time(hour, minute, second).isoformat()


def Timestamp(year: int, month: int, day: int, hour: int, minute: int, second: int) -> datetime:
    """Returns a time parameter in UTC."""
    return datetime(year, month, day, hour, minute, second, tzinfo=timezone.utc)


def TimestampFromTicks(ticks: float) -> datetime:
    """Converts Unix seconds to a time in UTC."""
    return _EPOCH + timedelta(0, ticks)


def DateFromTicks(ticks: float) -> date:
    """Converts Unix seconds to a date in UTC."""
    return TimestampFromTicks(ticks).date()


def TimeFromTicks(ticks: float) -> str:
    """Converts Unix seconds to a time of day in UTC."""
    return TimestampFromTicks(ticks).time().isoformat("seconds")


_NUMBERS: Final = int, float
# For each type, the values that are converted, and how.
_CONVERTERS: Final[dict[str | None, tuple[tuple[type, ...], Callable[[Any], object]]]] = {
    "timestamp": (_NUMBERS, TimestampFromTicks),
    "timestamp_ns": (_NUMBERS, lambda nanoseconds: _EPOCH + timedelta(0, 0, nanoseconds // 1000)),
    "calendar_date": ((str,), date.fromisoformat),
    "boolean": (_NUMBERS, bool),
}


def row_converter(types: Sequence[str | None]) -> Callable[[Row], tuple[Any, ...]]:
    """Returns a function that converts rows, given their types from DESCRIBE."""
    typed = [(index, *_CONVERTERS[kind]) for index, kind in enumerate(types) if kind in _CONVERTERS]

    def convert(row: Row) -> tuple[Any, ...]:
        values = list(row.as_tuple())
        for index, stored, converter in typed:
            if isinstance(values[index], stored):
                try:
                    values[index] = converter(values[index])
                except OverflowError, ValueError:
                    message = f"the time in column {index + 1} is outside the years 1 to 9999"
                    raise DataError(message) from None
        return tuple(values)

    return convert if typed else Row.as_tuple

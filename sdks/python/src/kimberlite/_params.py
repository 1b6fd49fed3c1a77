"""Converts parameters of statements to SQL values, packed for the library."""

from __future__ import annotations

import ctypes
import datetime
import enum
import math
import numbers
import os
import uuid
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, Union, cast

from kimberlite._abi import (
    PARAM_NAME,
    PARAM_TEXT,
    QUERY_PARAM_BOOLEAN,
    QUERY_PARAM_BYTES,
    QUERY_PARAM_F64,
    QUERY_PARAM_I64,
)
from kimberlite._generated import InvalidArgumentError, ValueType
from kimberlite._native import utf8
from kimberlite.types import Param, Params

_I64_END: Final = 2**63
_NO_ZONE: Final = "has no time zone; use datetime.now(timezone.utc), or astimezone() for local time"

_Plain = Union[None, bool, int, float, str, bytes, bytearray, memoryview]
_PLAIN: Final = (int, str, float, type(None), bool, bytes, bytearray, memoryview)


def packed_params(params: Params) -> tuple[bytes, list[bytes]]:
    """Returns parameters in the library's memory layout, and the bytes that they point to."""
    out = bytearray()
    kept: list[bytes] = []
    if isinstance(params, Sequence) and not isinstance(params, (str, bytes, bytearray, memoryview)):
        for index, param in enumerate(params):
            out += _packed(param, f"params[{index}]", kept)
    elif isinstance(params, Mapping):
        for name, param in params.items():
            out += _packed_bytes(PARAM_NAME, utf8(name, "a key of params"), kept)
            out += _packed(param, f"params[{name!r}]", kept)
    else:
        raise TypeError(f"params must be a list or a mapping, not {type(params).__name__}")
    return bytes(out), kept


def _packed(param: Param, name: str, kept: list[bytes]) -> bytes:
    value = cast("_Plain", param) if type(param) in _PLAIN else _plain(param, name)
    if value is None:
        return QUERY_PARAM_I64.pack(ValueType.NULL, 0)
    if isinstance(value, bool):
        return QUERY_PARAM_BOOLEAN.pack(ValueType.BOOL, value)
    if isinstance(value, int):
        if not -_I64_END <= value < _I64_END:
            raise InvalidArgumentError(f"{name} does not fit into 64 bits; pass it as a str")
        return QUERY_PARAM_I64.pack(ValueType.INT64, value)
    if isinstance(value, float):
        return QUERY_PARAM_F64.pack(ValueType.FLOAT64, value)
    if isinstance(value, str):
        return _packed_bytes(PARAM_TEXT, utf8(value, name), kept)
    return _packed_bytes(ValueType.BYTES, bytes(value), kept)


def _packed_bytes(kind: int, data: bytes, kept: list[bytes]) -> bytes:
    kept.append(data)
    address = ctypes.cast(ctypes.c_char_p(data), ctypes.c_void_p).value or 0
    return QUERY_PARAM_BYTES.pack(kind, address, len(data))


def _plain(value: Any, name: str) -> _Plain:  # noqa: PLR0911 -- one line for each type.
    """Converts a value of any other type to one that SQL has."""
    if isinstance(value, enum.Enum):
        return _plain(value.value, name)
    if isinstance(value, _PLAIN):
        return cast("_Plain", value)
    if isinstance(value, datetime.datetime):
        return _time(value, name)
    if isinstance(value, datetime.date):
        return value.isoformat()
    if isinstance(value, Decimal):
        return _number(value, name)
    if isinstance(value, uuid.UUID):
        return str(value)
    if isinstance(value, os.PathLike):
        return os.fspath(cast("os.PathLike[str]", value))
    # NumPy registers its numbers with these abstract classes.
    if isinstance(value, numbers.Integral):
        return int(value)
    if isinstance(value, numbers.Real) and not isinstance(value, numbers.Rational):
        return float(value)
    if getattr(getattr(value, "dtype", None), "kind", "") == "b" and not hasattr(value, "__len__"):
        return bool(value)
    raise TypeError(f"{name} is a {type(value).__name__}; {_instead(value)}")


def _instead(value: Any) -> str:
    """Says what to use instead of a value that SQL has no type for."""
    if isinstance(value, dict):
        return "SQL takes JSON as text: pass json.dumps(…) of it"
    if hasattr(value, "__iter__"):
        # JSON cannot encode the number types of NumPy and pandas.
        values = "….tolist()" if hasattr(value, "tolist") else "list(…)"
        form = "a parameter is one value. For a list, write IN (SELECT value FROM json_each(?))"
        return f"{form} and pass json.dumps({values}) of it"
    return "use None, bool, int, float, str, bytes, datetime, date, Decimal or UUID"


def _time(value: datetime.datetime, name: str) -> str:
    """Formats a time so that SQL can compare it with the time columns: ISO 8601 in UTC."""
    try:
        if value.utcoffset() is None:
            raise TypeError(f"{name} {_NO_ZONE}")
        in_utc = value.astimezone(datetime.timezone.utc).replace(tzinfo=None)
    except (ValueError, OverflowError):
        # This is pandas' NaT, or a time whose year in UTC is out of Python's range.
        raise InvalidArgumentError(
            f"{name} is not a valid time in UTC; for no value, pass None"
        ) from None
    return f"{in_utc.isoformat(timespec='microseconds')}Z"


def _number(value: Decimal, name: str) -> int | float:
    """Converts a decimal to the number that JSON and SQL write with the same digits."""
    if value.is_finite():
        if value == value.to_integral_value() and abs(value) < _I64_END:
            return int(value)
        nearest = float(value)
        if math.isfinite(nearest) and Decimal(repr(nearest)) == value:
            return nearest
    raise InvalidArgumentError(
        f"{name} is a Decimal that no SQL number holds exactly; round it to 15 digits, or pass"
        " str(…) of it if the data holds text"
    )


__all__ = ["packed_params"]

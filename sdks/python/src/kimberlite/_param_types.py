"""Converts parameters whose types SQL lacks. Its imports are slow, so it loads on demand."""

from __future__ import annotations

import datetime
import enum
import math
import numbers
import os
import sys
import uuid
from decimal import Decimal
from typing import Any, Final, Union, cast

from kimberlite._generated import InvalidArgumentError
from kimberlite._generated_abi import PARAM_DURATION, PARAM_TEXT, PARAM_TIME_OF_DAY
from kimberlite._iso_times import format_duration

_I64_END: Final = 2**63
_NO_ZONE: Final = "has no time zone; use datetime.now(timezone.utc), or astimezone() for local time"

_Plain = Union[None, bool, int, float, str, bytes, bytearray, memoryview]
_PLAIN: Final = (int, str, float, type(None), bool, bytes, bytearray, memoryview)


def plain(value: Any, name: str) -> _Plain:
    """Converts a value of any other type to one that SQL has."""
    converted = _converted(value, name)
    is_scalar = isinstance(value, (int, float, str, enum.Enum))
    if is_scalar and hasattr(value, "__get_pydantic_core_schema__") and "pydantic" in sys.modules:
        # A model stores what the type's serializer returns, and a dataclass the value itself.
        adapter = sys.modules["pydantic"].TypeAdapter(type(value))
        stored = adapter.dump_python(value, mode="json")
        if stored not in (converted, str(converted)):
            raise InvalidArgumentError(
                f"{name} is a {type(value).__name__}, which Pydantic stores as another value;"
                ' pass TypeAdapter(…).dump_python(…, mode="json") of it, or a plain value'
            )
    return converted


def _converted(value: Any, name: str) -> _Plain:  # noqa: PLR0911 -- one line for each type.
    if isinstance(value, enum.Enum):
        return plain(value.value, name)
    if isinstance(value, _PLAIN):
        return cast("_Plain", value)
    if isinstance(value, datetime.datetime):
        return _time(value, name)
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, datetime.timedelta):
        return _duration(value, name)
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


def text_kind(value: Any) -> int:
    """Returns the library's type for a value that ``plain`` converts to a string."""
    if isinstance(value, enum.Enum):
        return text_kind(value.value)
    if isinstance(value, datetime.timedelta):
        return PARAM_DURATION
    return PARAM_TIME_OF_DAY if isinstance(value, datetime.time) else PARAM_TEXT


def _instead(value: Any) -> str:
    """Says what to use instead of a value that SQL has no type for."""
    if isinstance(value, dict):
        return "SQL takes JSON as text: pass json.dumps(…) of it"
    if hasattr(value, "__iter__"):
        # JSON cannot encode the number types of NumPy and pandas.
        values = "….tolist()" if hasattr(value, "tolist") else "list(…)"
        form = "a parameter is one value. For a list, write IN (SELECT value FROM json_each(?))"
        return f"{form} and pass json.dumps({values}) of it"
    return "use None, bool, int, float, str, bytes, Decimal, UUID or a type of the datetime module"


def _time(value: datetime.datetime, name: str) -> str:
    """Formats a time so that SQL can compare it with the time columns: ISO 8601 in UTC."""
    try:
        if value.utcoffset() is None:
            raise TypeError(f"{name} {_NO_ZONE}")
        in_utc = value.astimezone(datetime.timezone.utc).replace(tzinfo=None)
    except ValueError, OverflowError:
        # This is pandas' NaT, or a time whose year in UTC is out of Python's range.
        raise InvalidArgumentError(
            f"{name} is not a valid time in UTC; for no value, pass None"
        ) from None
    return f"{in_utc.isoformat(timespec='microseconds')}Z"


def _duration(value: datetime.timedelta, name: str) -> str:
    """Formats a duration as an event codec stores it."""
    # A Timedelta of pandas is more precise than Python's own type.
    if getattr(value, "nanoseconds", 0):
        raise InvalidArgumentError(f"{name} has nanoseconds; round it to microseconds")
    return format_duration(value)


def _number(value: Decimal, name: str) -> int | float:
    """Converts a decimal to the number that JSON and SQL write with the same digits."""
    if value.is_finite():
        if value == value.to_integral_value() and abs(value) < _I64_END:
            return int(value)
        nearest = float(value)
        if math.isfinite(nearest) and Decimal(repr(nearest)) == value:
            return nearest
    raise InvalidArgumentError(
        f"{name} is a Decimal with no exact SQL representation; round it to 15 digits, or pass"
        " str(…) of it if the data holds text"
    )

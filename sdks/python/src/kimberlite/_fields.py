"""Converts values of a query to the types of a row type's fields.

SQL has no times, dates, decimals, UUIDs or enums. A field annotated with one of them, or as bool,
gets such a value; every other field gets the value that SQL returned.
"""

from __future__ import annotations

import dataclasses
import datetime
import re
import sys
import types
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal, InvalidOperation
from enum import Enum
from functools import partial
from typing import Any, Callable, Final, TypeVar, Union, get_args, get_origin, get_type_hints
from uuid import UUID
from weakref import WeakKeyDictionary

from kimberlite._generated import InvalidArgumentError
from kimberlite._rows import RowBatch

RowT = TypeVar("RowT")

Converter = Callable[[Any], Any]
"""Converts a value that is not None, or raises a ValueError if it does not fit."""

_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)
_ISO_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)

_WANTED: Final[dict[type[Any], str]] = {
    datetime.datetime: "a time such as 2026-01-02T03:04:05Z",
    datetime.date: "a date such as 2026-01-02",
    Decimal: "a number",
    bool: "a boolean",
    UUID: "a UUID",
}

_BOOLEANS: Final = {"false": False, "true": True}

_KINDS: Final = {
    bool: "a boolean",
    int: "an integer",
    float: "a floating-point number",
    str: "text",
    bytes: "bytes",
}

# Such a class converts its values itself: in __post_init__, or as a dataclass of pydantic.
_OWN_CONVERSION: Final = ("__post_init__", "__pydantic_validator__")

_known: Final[WeakKeyDictionary[type[Any], dict[str, Converter | None]]] = WeakKeyDictionary()


def into(row_type: type[RowT], batch: RowBatch) -> list[RowT]:
    """Converts rows to objects of a dataclass or named tuple with fields named like the columns."""
    if not isinstance(row_type, type):
        kind = type(row_type).__name__
        raise TypeError(f"row_type must be a dataclass or a named tuple class, not {kind}")
    if dataclasses.is_dataclass(row_type):
        fields = [f for f in dataclasses.fields(row_type) if f.init]
        required = [
            f.name
            for f in fields
            if f.default is dataclasses.MISSING and f.default_factory is dataclasses.MISSING
        ]
        known = [f.name for f in fields]
    else:
        known = list(getattr(row_type, "_fields", ()))
        defaults: Mapping[str, Any] = getattr(row_type, "_field_defaults", {})
        required = [name for name in known if name not in defaults]
    names, rows = batch.schema.names, batch.tuples()
    missing = [name for name in required if name not in names]
    if not known or missing:
        raise TypeError(
            f"row_type {row_type.__name__} needs {', '.join(missing) or 'fields'}; the query has"
            f" {', '.join(names)}. Use AS to name the columns like the fields"
        )
    wanted = [(i, name) for i, name in enumerate(names) if name in known]
    for i, name in wanted:
        if name in names[:i]:
            raise TypeError(
                f"row_type {row_type.__name__}: the query returns {name} more than once; give each"
                " column its own name with AS"
            )
    convert = converters(row_type, known)
    if not any(name in convert for _, name in wanted):
        return [row_type(**{name: row[i] for i, name in wanted}) for row in rows]
    as_is = [(i, name) for i, name in wanted if name not in convert]
    changed = [
        (i, name, convert[name] or partial(_next_time, batch.times(i), name))
        for i, name in wanted
        if name in convert
    ]
    return [
        row_type(
            **{name: row[i] for i, name in as_is},
            **{name: change(row[i]) for i, name, change in changed},
        )
        for row in rows
    ]


def converters(row_type: type[Any], names: Sequence[str]) -> dict[str, Converter | None]:
    """Returns the converters of those fields that need one, by name; None for times."""
    found = _known.get(row_type)
    if found is None:
        found = _known[row_type] = _converters(row_type, names)
    return found


def _converters(row_type: type[Any], names: Sequence[str]) -> dict[str, Converter | None]:
    found: dict[str, Converter | None] = {}
    if any(hasattr(row_type, name) for name in _OWN_CONVERSION):
        return found
    for name, annotation in _annotations(row_type, names).items():
        field_type = _plain_type(annotation)
        if field_type is datetime.datetime:
            found[name] = None
        elif (convert := _converter(field_type)) is not None:
            found[name] = partial(_converted, convert, name, field_type)
    return found


def _converted(convert: Converter, name: str, field_type: type[Any], value: Any) -> Any:
    """Converts a value, or names the column, what it holds, and the field's type."""
    if value is None:
        return None
    try:
        return convert(value)
    except (ValueError, OverflowError, InvalidOperation):
        raise _mismatch(name, field_type, value) from None


def _mismatch(name: str, field_type: type[Any], value: Any) -> InvalidArgumentError:
    wanted = _WANTED.get(field_type, "one of its values")
    return InvalidArgumentError(
        f"the column {name} holds {_KINDS[type(value)]}, not {wanted}; the field's type is"
        f" {field_type.__name__}"
    )


def _annotations(row_type: type[Any], names: Sequence[str]) -> dict[str, Any]:
    """Returns the fields' types. A type that is unknown at run time is left out."""
    try:
        hints = get_type_hints(row_type)
    except Exception:  # Annotations may be any expression.
        hints = {}
        for name in names:
            hints.update(_annotation(row_type, name))
    return {name: hints[name] for name in names if name in hints}


def _annotation(row_type: type[Any], name: str) -> dict[str, Any]:
    """Returns the type of one field, if it is known: a name may be imported for type checkers."""

    def holder() -> None:
        """Has only this annotation."""

    try:
        owner = next(c for c in row_type.__mro__ if name in getattr(c, "__annotations__", ()))
        annotation = owner.__annotations__[name]
        text = getattr(annotation, "__forward_arg__", annotation)
        # Python 3.9 cannot evaluate X | None, and None needs no converter.
        holder.__annotations__ = {
            name: text.replace("| None", "") if isinstance(text, str) else annotation
        }
        return get_type_hints(holder, vars(sys.modules[owner.__module__]))
    except Exception:  # Annotations may be any expression.
        return {}


def _plain_type(annotation: Any) -> Any:
    """Returns the type behind a NewType or an optional type."""
    while hasattr(annotation, "__supertype__"):
        annotation = annotation.__supertype__
    # X | None has a type of its own from Python 3.10 on.
    if get_origin(annotation) in (Union, getattr(types, "UnionType", Union)):
        choices = [choice for choice in get_args(annotation) if choice is not type(None)]
        return _plain_type(choices[0]) if len(choices) == 1 else None
    return annotation


def _converter(field_type: Any) -> Converter | None:
    """Returns what converts values to a type; None if they stay as they are."""
    if isinstance(field_type, type) and issubclass(field_type, Enum):
        return field_type
    return _CONVERTERS.get(field_type) if isinstance(field_type, type) else None


def _next_time(times: Iterator[tuple[int, ...]], name: str, value: Any) -> datetime.datetime | None:
    """Returns the next row's time, which the library has converted from this value."""
    seconds, nanoseconds = next(times)
    if nanoseconds >= 0:
        try:
            return _EPOCH + datetime.timedelta(0, seconds, nanoseconds // 1000)
        except OverflowError:
            pass
    elif value is None:
        return None
    elif type(value) is int:
        raise InvalidArgumentError(
            f"the column {name} holds an integer that is not a time in seconds; name its unit with"
            f" AS and in the class: {name}_ms, {name}_us or {name}_ns"
        )
    raise _mismatch(name, datetime.datetime, value)


def _date(value: Any) -> datetime.date:
    if not isinstance(value, str) or _ISO_DATE.fullmatch(value) is None:
        raise ValueError
    return datetime.date.fromisoformat(value)


def _decimal(value: Any) -> Decimal:
    """Reads a number with the digits that it is written with."""
    if isinstance(value, bytes):
        raise ValueError
    number = Decimal(repr(value) if isinstance(value, float) else value)
    if not number.is_finite():
        raise ValueError
    return number


def _boolean(value: Any) -> bool:
    """Reads a number as SQL does, for which all but 0 are true, and the texts true and false."""
    if isinstance(value, (int, float)):
        return value != 0
    if value in _BOOLEANS:
        return _BOOLEANS[value]
    raise ValueError


def _uuid(value: Any) -> UUID:
    if not isinstance(value, str):
        raise ValueError
    return UUID(value)


_CONVERTERS: Final[dict[type[Any], Converter]] = {
    datetime.date: _date,
    Decimal: _decimal,
    bool: _boolean,
    UUID: _uuid,
}

__all__ = ["into"]

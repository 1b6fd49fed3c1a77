"""Converts the values of a query to the types of a row type's fields, or rejects them."""

from __future__ import annotations

import dataclasses
import datetime
import math
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from enum import Enum
from functools import partial
from itertools import repeat
from typing import Any, Callable, Final, Literal, TypeVar, cast, get_args, get_origin
from uuid import UUID
from weakref import WeakKeyDictionary

from kimberlite._annotations import MismatchError, field_type, members, respellings, unfrozen
from kimberlite._generated import InvalidArgumentError
from kimberlite._iso_times import parse_duration, parse_time
from kimberlite._json_values import Converter, Converters, parse
from kimberlite._models import keyword_of
from kimberlite._rows import RowBatch

RowT = TypeVar("RowT")

_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)
_ISO_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)

_KINDS: Final[dict[type[Any], str]] = {
    type(None): "NULL",
    bool: "a boolean",
    int: "an integer",
    float: "a floating-point number",
    Decimal: "a decimal",
    str: "text",
    bytes: "bytes",
}

_WANTED: Final[dict[Any, str]] = {
    **_KINDS,
    unfrozen(datetime.datetime): "a time such as 2026-01-02T03:04:05Z",
    unfrozen(datetime.date): "a date such as 2026-01-02",
    datetime.time: "a time of day such as 03:04:05",
    datetime.timedelta: "a duration such as PT1H30M",
    Decimal: "a number",
    UUID: "a UUID",
}

_BOOLEANS: Final = {"false": False, "true": True}

_known: Final[WeakKeyDictionary[type[Any], dict[str, _Field]]] = WeakKeyDictionary()


def into(row_type: type[RowT], batch: RowBatch) -> list[RowT]:
    """Converts rows to objects of a dataclass or named tuple with fields named like the columns."""
    if not isinstance(row_type, type):
        kind = type(row_type).__name__
        raise TypeError(f"row_type must be a dataclass or a named tuple class, not {kind}")
    known: Sequence[str]
    if dataclasses.is_dataclass(row_type):
        declared = dataclasses.fields(row_type)
        known, later = [f.name for f in declared], [f.name for f in declared if not f.init]
        defaults = [
            f.name
            for f in declared
            if f.default is not dataclasses.MISSING or f.default_factory is not dataclasses.MISSING
        ]
    else:
        known, later = getattr(row_type, "_fields", ()), []
        defaults = list(getattr(row_type, "_field_defaults", ()))
    columns = _columns(row_type.__name__, known, [*defaults, *later], batch.schema.names)
    fields = _known.setdefault(row_type, {})
    # A dataclass of Pydantic converts its arguments itself.
    validated = getattr(row_type, "__pydantic_fields__", {})
    for name in columns.keys() - fields.keys():
        hint = Any if name in validated and name not in later else field_type(row_type, name)
        fields[name] = _Field(name, hint)
    rows = batch.tuples()
    values = {name: [row[index] for row in rows] for name, index in columns.items()}

    def converted(name: str) -> list[Any]:
        return fields[name].convert_column(values[name], batch, columns[name])

    names = [name for name in columns if name not in later]
    if hasattr(row_type, "__post_init__") and not validated:
        made = _let_class_convert(row_type, [fields[name] for name in names], batch, columns, rows)
    else:
        keys = [keyword_of(row_type, name) for name in names]
        arguments = zip(*map(converted, names)) if names else repeat((), len(rows))
        made = [row_type(**dict(zip(keys, row))) for row in arguments]
    for name in columns.keys() & later:
        for row, value in zip(made, converted(name)):
            object.__setattr__(row, name, value)
    return made


def _columns(
    cls: str, known: Sequence[str], optional: list[str], names: Sequence[str]
) -> dict[str, int]:
    """Returns the index of the column of each field that has one."""
    label = f"row_type {cls}"
    try:
        found = respellings([name for name in known if name not in names], names, known)
    except MismatchError as error:
        raise TypeError(f"{label}: {error}; the query has {', '.join(names)}") from None
    found.update({name: name for name in known if name in names})
    missing = [name for name in known if name not in (*found, *optional)]
    if not known or missing:
        raise TypeError(
            f"{label} needs {', '.join(missing) or 'fields'}; the query has"
            f" {', '.join(names)}. Use AS to name the columns like the fields"
        )
    for name in found.values():
        if names.count(name) > 1:
            raise TypeError(
                f"{label}: the query returns {name} more than once; give each column its own name"
                " with AS"
            )
    return {name: names.index(found[name]) for name in known if name in found}


def _let_class_convert(
    row_type: type[RowT],
    fields: list[_Field],
    batch: RowBatch,
    columns: dict[str, int],
    rows: list[tuple[Any, ...]],
) -> list[RowT]:
    """Builds the rows of a class whose ``__post_init__`` may expect the values that SQL returned.

    If it rejects them, or leaves one in a field of another type, the row is built again with
    converted values.
    """
    made: list[RowT] = []
    times = [field.times(batch, columns[field.name]) for field in fields]
    for row, *row_times in zip(rows, *times):
        arguments = {field.name: row[columns[field.name]] for field in fields}
        pending = list(zip(fields, row_times))
        with suppress(Exception):
            value = row_type(**arguments)
            pending = [pair for pair in pending if pair[0].is_unconverted(value)]
            if not pending:
                made.append(value)
                continue
        for field, time in pending:
            column = batch.schema.names[columns[field.name]]
            arguments[field.name] = field.convert(column, arguments[field.name], time)
        made.append(row_type(**arguments))
    return made


class _Field:
    """Converts values to the type of one field."""

    def __init__(self, name: str, hint: Any) -> None:
        self.name, self._types = name, members(hint)
        self._kept = {kind for kind in _KINDS if any(_holds(t, kind) for t in self._types)}
        self._kept.add(type(None))
        self._converters = [_converter(t) for t in self._types if t is not type(None)]

    def is_unconverted(self, row: object) -> bool:
        kind = getattr(row, self.name).__class__
        return kind in _KINDS and kind not in self._kept

    def times(self, batch: RowBatch, index: int) -> Iterator[tuple[int, ...]]:
        return batch.times(index) if _datetime in self._converters else repeat(())

    def convert_column(self, values: list[Any], batch: RowBatch, index: int) -> list[Any]:
        if self._kept.issuperset(map(type, values)):
            return values
        convert = partial(self.convert, batch.schema.names[index])
        return list(map(convert, values, self.times(batch, index)))

    def convert(self, column: str, value: Any, time: tuple[int, ...]) -> Any:
        """Converts a value; ``time`` is its seconds and nanoseconds, as the library read them."""
        if value.__class__ in self._kept:
            return value
        matches: list[Any] = []
        for convert in self._converters:
            try:
                matches.append(convert(time if convert is _datetime else value))
            except Exception:  # noqa: S112 - The error could contain the value.
                continue
        # A whole decimal matches both int and float.
        key: Callable[[Any], object] = (lambda v: v) if isinstance(value, Decimal) else repr
        if len(matches) == 1 or (matches and len(set(map(key, matches))) == 1):
            return matches[0]
        raise InvalidArgumentError(f"the column {column} holds {self._problem(value)}")

    def _problem(self, value: Any) -> str:
        types = [hint for hint in self._types if hint is not type(None)]
        if self._converters == [_datetime] and value.__class__ is int:
            return (
                "an integer that is not a time in seconds; name its unit with AS and in the class:"
                f" {self.name}_ms, {self.name}_us or {self.name}_ns"
            )
        wanted = _WANTED.get(types[0]) if len(types) == 1 else None
        names = " | ".join(getattr(hint, "__name__", None) or str(hint) for hint in types)
        return (
            f"{_KINDS[value.__class__]}, not {wanted or 'one of its values'}; the field"
            f" {self.name}'s type is {names}"
        )


def _holds(hint: Any, kind: type[Any]) -> bool:
    """Whether every value of a class that SQL returns is a value of this type."""
    if hint is Any or isinstance(hint, TypeVar):
        return True
    try:
        return issubclass(kind, hint) and (kind, hint) != (bool, int)
    except TypeError:
        return False


def _converter(hint: Any) -> Converter:
    if hint in _CONVERTERS:
        return _CONVERTERS[hint]
    if get_origin(hint) is Literal:
        return {getattr(choice, "value", choice): choice for choice in get_args(hint)}.__getitem__
    if get_origin(hint) is None and isinstance(hint, type):
        cls: Any = hint
        if issubclass(cls, Enum):
            return cast("Converter", cls)
        for base, convert in _CONVERTERS.items():
            if issubclass(cls, base) and base in _KINDS:
                return lambda value: cls(convert(value))
    try:
        from_json = Converters().of(hint)
    except TypeError:
        return _unsupported
    return lambda value: from_json(parse(_bytes(value)))


def _unsupported(_value: Any) -> Any:
    raise TypeError


def _datetime(time: tuple[int, ...]) -> datetime.datetime:
    seconds, nanoseconds = time
    if nanoseconds < 0:
        raise ValueError
    return _EPOCH + datetime.timedelta(0, seconds, nanoseconds // 1000)


def _number(kind: Callable[[Any], Any], value: Any) -> Any:
    """Converts a number, or the digits of one, unless that rounds it; a decimal may be a float."""
    if kind is float and isinstance(value, Decimal):
        return float(value)
    exact = _decimal(value) if isinstance(value, (str, bytes)) else value
    # With a huge exponent, int() would take too long.
    if math.isinf(float(exact)):
        raise ValueError
    number = kind(exact)
    if number != exact and (exact is value or _decimal(number) != exact):
        raise ValueError
    return number


def _text(value: Any) -> str:
    if isinstance(value, bool):
        raise ValueError
    if isinstance(value, Decimal):
        return format(value, "f")
    return value.decode() if isinstance(value, bytes) else str(value)


def _bytes(value: Any) -> bytes:
    return value if isinstance(value, bytes) else bytes(value, "utf-8")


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
    if isinstance(value, (int, float, Decimal)):
        return value != 0
    if value in _BOOLEANS:
        return _BOOLEANS[value]
    raise ValueError


def _uuid(value: Any) -> UUID:
    if not isinstance(value, str):
        raise ValueError
    return UUID(value)


_CONVERTERS: Final[dict[Any, Converter]] = {
    unfrozen(datetime.datetime): _datetime,
    unfrozen(datetime.date): _date,
    datetime.time: parse_time,
    datetime.timedelta: parse_duration,
    Decimal: _decimal,
    bool: _boolean,
    int: partial(_number, int),
    float: partial(_number, float),
    str: _text,
    bytes: _bytes,
    UUID: _uuid,
}

__all__ = ["into"]

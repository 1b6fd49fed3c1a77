"""Converts between parsed JSON and the values that type annotations describe."""

from __future__ import annotations

import base64
import dataclasses
import re
import types
from collections.abc import Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Callable, Final, Literal, Union, cast, get_args, get_origin, get_type_hints
from uuid import UUID

Converter = Callable[[Any], Any]
"""Converts parsed JSON, or raises any exception if it does not match."""

_UNIONS: Final = (Union, getattr(types, "UnionType", Union))
_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(?:Z|([+-]\d\d:\d\d))")


class MismatchError(Exception):
    """A problem whose description contains no data."""

    def __init__(self, problem: str, *path: str) -> None:
        super().__init__(f"the field {'.'.join(path)} {problem}" if path else problem)
        self.problem, self.path = problem, path


def to_json(value: Any) -> Any:
    """The ``default`` function of a JSON encoder."""
    if hasattr(value, "__dataclass_fields__"):
        return {f.name: getattr(value, f.name) for f in dataclasses.fields(value) if f.init}
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    for kind, convert in _TO_JSON.items():
        if isinstance(value, kind):
            return convert(value)
    raise TypeError


def _exactly(kind: type[Any], value: Any) -> Any:
    if type(value) is not kind:
        raise TypeError
    return value


def _datetime(text: str) -> datetime:
    if not (found := _TIME.fullmatch(text)):
        raise MismatchError("is not an RFC 3339 time with a time zone")
    # Before Python 3.11, fromisoformat accepts neither Z nor other numbers of digits.
    seconds, fraction, offset = found.groups("")
    return datetime.fromisoformat(f"{seconds}.{fraction:0<6.6}{offset or '+00:00'}")


def _decimal(text: str) -> Decimal:
    if not (value := Decimal(_exactly(str, text))).is_finite():
        raise ValueError
    return value


_TO_JSON: Final[dict[type[Any], Converter]] = {
    date: lambda value: value.isoformat(),
    Decimal: lambda value: format(value, "f"),
    UUID: str,
    Enum: lambda value: value.value,
    bytes: lambda value: base64.b64encode(value).decode(),
    set: list,
    frozenset: list,
    Mapping: dict,
}

_FROM_JSON: Final[dict[Any, Converter]] = {
    Any: lambda value: value,
    type(None): lambda value: _exactly(type(None), value),
    bool: lambda value: _exactly(bool, value),
    int: lambda value: _exactly(int, value),
    str: lambda value: _exactly(str, value),
    float: lambda value: float(value) if type(value) is int else _exactly(float, value),
    bytes: lambda value: base64.b64decode(value, validate=True),
    datetime: _datetime,
    date: date.fromisoformat,
    Decimal: _decimal,
    UUID: UUID,
}


class Converters:
    """Builds converters. It remembers those of dataclasses, which may refer to themselves."""

    def __init__(self) -> None:
        self._known: dict[Any, Converter] = dict(_FROM_JSON)
        self._fields: dict[Any, tuple[str, ...]] = {}

    def of(self, hint: Any) -> Converter:
        """Returns the converter for an annotation; an unsupported one raises TypeError."""
        while hasattr(hint, "__supertype__"):
            hint = hint.__supertype__
        known: Converter | None = self._known.get(hint)
        if known is not None:
            return known
        if hasattr(hint, "model_validate"):
            return cast("Converter", hint.model_validate)
        if hasattr(hint, "__dataclass_fields__"):
            return self._dataclass(hint)
        if get_origin(hint) in _UNIONS:
            return self._union(get_args(hint))
        if get_origin(hint) is Literal or hasattr(hint, "__members__"):
            return _one_of(get_args(hint) or list(hint))
        return self._collection(get_origin(hint) or hint, get_args(hint))

    def to_json(self, value: Any) -> Any:
        """Like ``to_json``, but rejects a dataclass that would decode as its base or as a dict."""
        if (names := self._fields.get(value.__class__)) is not None:
            return {name: getattr(value, name) for name in names}
        if hasattr(value, "__dataclass_fields__"):
            raise MismatchError(f"no annotation names the class {value.__class__.__name__}")
        return to_json(value)

    def _collection(self, kind: Any, args: tuple[Any, ...]) -> Converter:
        if kind is tuple and args and args[-1] is not ...:
            return _fixed_tuple([self.of(arg) for arg in args])
        if kind in (list, tuple, set, frozenset, Sequence):
            build: Any = list if kind is Sequence else kind
            item = self.of(args[0] if args else Any)
            return lambda value: build(map(item, _exactly(list, value)))
        if kind in (dict, Mapping):
            key, item = map(self.of, args or (str, Any))
            if key is _FROM_JSON[int]:
                key = int
            return lambda value: {key(name): item(entry) for name, entry in value.items()}
        raise TypeError(f"{kind!r} is not supported in an event; use a dataclass or Pydantic")

    def _union(self, members: tuple[Any, ...]) -> Converter:
        converters = [self.of(member) for member in members if member is not type(None)]

        def convert(value: Any) -> Any:
            if value.__class__ in members and value.__class__ in (int, type(None)):
                return value
            matches: list[Any] = []
            for converter in converters:
                try:
                    matches.append(converter(value))
                except Exception:
                    if len(converters) == 1:
                        raise
            # Taking the first of several matches could change the value's class.
            if len(matches) != 1:
                raise MismatchError(f"matches {len(matches)} members of its union, not exactly one")
            return matches[0]

        return convert

    def _dataclass(self, cls: Any) -> Converter:
        hints = get_type_hints(cls)
        fields = {field.name: field for field in dataclasses.fields(cls) if field.init}
        converters: dict[str, Converter] = {}

        def convert_field(name: str, data: Any) -> Any:
            if name not in data:
                field = fields[name]
                if field.default is not dataclasses.MISSING:
                    return field.default
                if field.default_factory is not dataclasses.MISSING:
                    return field.default_factory()
            try:
                return converters[name](data.get(name))
            except MismatchError as error:
                raise MismatchError(error.problem, name, *error.path) from None
            except Exception:
                problem = "does not match its annotation" if name in data else "is missing"
                raise MismatchError(problem, name) from None

        self._known[cls] = _constructor(cls, {name: hints[name] for name in fields}, convert_field)
        self._fields[cls] = tuple(fields)
        converters.update({name: self.of(hints[name]) for name in fields})
        return self._known[cls]


def _constructor(cls: Any, hints: dict[str, Any], convert_field: object) -> Converter:
    """Compiles the call of a dataclass, because a loop over fields costs as much as parsing."""
    arguments = ", ".join(
        f"{name}=v if type(v := get({name!r})) is hint_{name} else convert_field({name!r}, data)"
        for name in hints
    )
    scope = {f"hint_{name}": hint for name, hint in hints.items()}
    scope.update(cls=cls, convert_field=convert_field)
    # The source contains only the names of fields, as does that of the class's own __init__.
    exec(f"def convert(data): get = data.get; return cls({arguments})", scope)  # noqa: S102
    return cast("Converter", scope["convert"])


def _one_of(members: Sequence[Any]) -> Converter:
    stored: list[Any] = [getattr(member, "value", member) for member in members]
    # The keys include the class, because True equals 1.
    by_value = {(value.__class__, value): member for value, member in zip(stored, members)}
    return lambda value: by_value[value.__class__, value]


def _fixed_tuple(items: list[Converter]) -> Converter:
    def convert(values: Any) -> Any:
        if len(_exactly(list, values)) != len(items):
            raise ValueError
        return tuple(item(value) for item, value in zip(items, values))

    return convert

"""Converts between parsed JSON and the values that type annotations describe."""

from __future__ import annotations

import base64
import dataclasses
import json
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from functools import partial
from typing import Any, Callable, Final, Literal, NoReturn, cast, get_args, get_origin
from uuid import UUID

from kimberlite._annotations import (
    ANY_KEY,
    MismatchError,
    field_type,
    members,
    respellings,
    signature,
    under,
    unfrozen,
)
from kimberlite._iso_times import format_duration, parse_duration, parse_instant, parse_time
from kimberlite._models import dump_model, dump_valid_model, keyword_of, shape_of

Converter = Callable[[Any], Any]
"""Converts parsed JSON, or raises any exception if it does not match."""


def _reject(_constant: str) -> NoReturn:
    raise ValueError


_scan: Final = cast("Any", json.JSONDecoder(parse_constant=_reject)).scan_once

_encoder: Final = partial(
    json.JSONEncoder,
    ensure_ascii=False,
    check_circular=False,
    allow_nan=False,
    separators=(",", ":"),
)

dump: Final = _encoder().encode


def parse(data: bytes) -> Any:
    """Parses JSON, without the encoding detection and regular expressions of ``json.loads``."""
    text = data.strip().decode()
    try:
        parsed, end = _scan(text, 0)
    except StopIteration:
        raise ValueError from None
    if end != len(text):
        raise ValueError
    return parsed


def _exactly(kind: type[Any], value: Any) -> Any:
    if type(value) is not kind:
        raise TypeError
    return value


def _decimal(text: str) -> Decimal:
    if not (value := Decimal(_exactly(str, text))).is_finite():
        raise ValueError
    return value


_TO_STRING: Final[dict[type[Any], Converter]] = {
    date: lambda value: value.isoformat(),
    time: time.isoformat,
    timedelta: format_duration,
    Decimal: lambda value: format(value, "f"),
    UUID: str,
    bytes: lambda value: base64.b64encode(value).decode(),
}

_FROM_JSON: Final[dict[Any, Converter]] = {
    Any: lambda value: value,
    type(None): lambda value: _exactly(type(None), value),
    bool: lambda value: _exactly(bool, value),
    int: lambda value: _exactly(int, value),
    str: lambda value: _exactly(str, value),
    float: lambda value: float(value) if type(value) is int else _exactly(float, value),
    bytes: lambda value: base64.b64decode(value, validate=True),
    unfrozen(datetime): parse_instant,
    time: parse_time,
    timedelta: parse_duration,
    unfrozen(date): date.fromisoformat,
    Decimal: _decimal,
    UUID: UUID,
}


class Converters:
    """Builds converters. It remembers them, because classes and aliases may refer to themselves."""

    def __init__(self) -> None:
        self._known: dict[Any, Converter] = dict(_FROM_JSON)
        self.fields: dict[Any, tuple[str, ...]] = {}
        """The stored fields of each dataclass."""
        self.quick_dump = _encoder(default=self._shallow_json).encode
        """Equals ``dump`` of ``to_json`` if it succeeds, but visits most values in native code."""

    def of(self, hint: Any) -> Converter:
        """Returns the converter for an annotation; an unsupported one raises TypeError."""
        if hint not in self._known:
            self._known[hint] = lambda value: self._known[hint](value)  # noqa: PLW0108
            try:
                self._known[hint] = self._build(hint)
            except TypeError:
                del self._known[hint]
                raise
        return self._known[hint]

    def _build(self, hint: Any) -> Converter:
        if (choices := members(hint)) != (hint,):
            return self._union(choices) if choices[1:] else self.of(choices[0])
        if hasattr(hint, "model_validate"):
            return partial(_model, hint)
        if hasattr(hint, "__dataclass_fields__"):
            return self._dataclass(hint)
        if get_origin(hint) is Literal or hasattr(hint, "__members__"):
            if Flag not in getattr(hint, "__mro__", ()):
                return _one_of(get_args(hint) or list(hint))
            return lambda value: hint(_exactly(int, value))
        return self._collection(get_origin(hint) or hint, get_args(hint))

    def to_json(self, value: Any) -> Any:
        """Returns the JSON of a value, as dicts, lists and scalars."""
        cls = value.__class__
        if value is None or cls is int or cls is bool:
            return value
        if issubclass(cls, Enum):
            return self.to_json(value.value)
        if issubclass(cls, (str, int, float)):
            return _scalar(value)
        if hasattr(cls, "__dataclass_fields__"):
            names = self.fields.get(cls) or [f.name for f in dataclasses.fields(cls) if f.init]
            present = [name for name in names if hasattr(value, name)]
            return {name: under(name, self.to_json, getattr(value, name)) for name in present}
        if hasattr(cls, "model_dump"):
            return dump_model(value, self.to_json)
        return self._other_to_json(value)

    def _shallow_json(self, value: Any) -> Any:
        """Converts a value that the JSON encoder does not know, but leaves its contents to it."""
        cls = value.__class__
        if (names := self.fields.get(cls)) is not None:
            return {name: getattr(value, name) for name in names}
        if (convert := _TO_STRING.get(cls)) is not None:
            return convert(value)
        if cls is datetime:
            return value.isoformat()
        if hasattr(cls, "model_dump") and not hasattr(cls, "__dataclass_fields__"):
            return dump_valid_model(value)
        return self.to_json(value)

    def _other_to_json(self, value: Any) -> Any:
        if issubclass(value.__class__, (list, tuple, set, frozenset)):
            return [under(index, self.to_json, item) for index, item in enumerate(value)]
        if issubclass(value.__class__, Mapping):
            return dict(under(ANY_KEY, self._entry_to_json, key, value[key]) for key in value)
        for kind, convert in _TO_STRING.items():
            if isinstance(value, kind):
                return convert(value)
        raise MismatchError(f"has the class {value.__class__.__name__}, which JSON cannot hold")

    def _entry_to_json(self, key: Any, value: Any) -> tuple[Any, Any]:
        if (stored := self.to_json(key)).__class__ in (list, dict):
            raise MismatchError("has a key that is not a string or a number")
        return stored, self.to_json(value)

    def _collection(self, kind: Any, args: tuple[Any, ...]) -> Converter:
        if hasattr(kind, "_fields"):
            items = _fixed_tuple([self.of(field_type(kind, name)) for name in kind._fields])
            return lambda value: kind(*items(value))
        if kind is tuple and args and args[-1] is not ...:
            return _fixed_tuple([self.of(arg) for arg in args])
        if kind in (list, tuple, set, frozenset, Sequence):
            build: Any = list if kind is Sequence else kind
            return partial(_items, build, self.of(args[0] if args else Any))
        if kind in (dict, Mapping):
            key, item = map(self.of, args or (str, Any))
            if key is _FROM_JSON[int]:
                key = int
            return lambda value: {key(k): under(ANY_KEY, item, v) for k, v in value.items()}
        raise TypeError(f"{kind!r} is not supported in an event; use a dataclass or Pydantic")

    def _union(self, choices: tuple[Any, ...]) -> Converter:
        converters = [self.of(c) for c in dict.fromkeys(choices) if c is not type(None)]

        def convert(value: Any) -> Any:
            if value.__class__ in choices and value.__class__ in (int, type(None)):
                return value
            matches: list[Any] = []
            for converter in converters:
                try:
                    matches.append(converter(value))
                except Exception:
                    if len(converters) == 1:
                        raise
            if len(matches) > 1 and value.__class__ is dict:
                exact = [m for m in matches if {*self.fields.get(m.__class__, ())} == {*value}]
                are_dataclasses = all(m.__class__ in self.fields for m in matches)
                matches = exact if are_dataclasses and exact else matches
            # Taking the first of several matches could change the value's class.
            if len(matches) != 1:
                raise MismatchError(f"matches {len(matches)} members of its union, not exactly one")
            return matches[0]

        return convert

    def _dataclass(self, cls: Any) -> Converter:
        fields = {field.name: field for field in dataclasses.fields(cls)}
        hints: dict[str, Any] = {}
        converters: dict[str, Converter] = {}
        # A dataclass of Pydantic can exclude fields.
        validated = getattr(cls, "__pydantic_fields__", {})
        for name, field in fields.items():
            if getattr(validated.get(name), "exclude", False):
                continue
            try:
                if field.init or not name.startswith("_"):
                    converters[name] = self.of(hint := field_type(cls, name))
                    hints[name] = hint
            except TypeError as error:
                # The class may derive the field. If it does not, the comparison fails.
                if field.init:
                    raise TypeError(f"{cls.__name__}.{name}: {error}") from None
        self.fields[cls] = tuple(converters)
        later = [name for name in converters if not fields[name].init]

        def rename(data: dict[str, Any]) -> dict[str, Any]:
            found = respellings([name for name in converters if name not in data], data, fields)
            return {**data, **{name: data[key] for name, key in found.items()}}

        def convert_field(name: str, data: Any) -> Any:
            if name in data:
                return under(name, converters[name], data[name])
            field = fields[name]
            if field.default is not dataclasses.MISSING:
                return field.default
            if field.default_factory is not dataclasses.MISSING:
                return field.default_factory()
            with suppress(Exception):
                return converters[name](None)
            raise MismatchError("is missing", name)

        def finish(value: Any, data: dict[str, Any]) -> Any:
            for name in later:
                if name in data:
                    object.__setattr__(value, name, convert_field(name, data))
            return value

        arguments = {name: hints[name] for name in hints if name not in later}
        scope: dict[str, Any] = {"field": convert_field, "rename": rename}
        scope.update(has_exact_keys=frozenset(fields).issuperset, finish=finish if later else None)
        return _constructor(cls, arguments, scope)


def _constructor(cls: Any, hints: dict[str, Any], scope: dict[str, Any]) -> Converter:
    """Compiles the call of a dataclass, because a loop over fields costs as much as parsing."""
    keywords = {keyword_of(cls, name): name for name in hints}
    for name, parameter in signature(cls).parameters.items():
        is_named = parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
        if is_named and parameter.default is parameter.empty and name not in (*keywords, *hints):
            return partial(under, name, _required_argument)
    arguments: list[str] = []
    for keyword, name in keywords.items():
        value = f"v if type(v := get({name!r})) is hint_{name} else field({name!r}, data)"
        arguments.append(f"{name}={value}" if keyword == name else f"**{{{keyword!r}: {value}}}")
    call = f"cls({', '.join(arguments)})"
    scope.update({f"hint_{name}": hint for name, hint in hints.items()}, cls=cls)
    # The source contains only the names of fields, as does that of the class's own __init__.
    source = f"""def convert(data):
        get = data.get
        if not has_exact_keys(data): get = (data := rename(data)).get
        return {f"finish({call}, data)" if scope["finish"] else call}"""
    exec(source, scope)  # noqa: S102
    return cast("Converter", scope["convert"])


def _required_argument(_data: Any) -> NoReturn:
    raise MismatchError("is required by the constructor, but is not stored")


def _model(cls: Any, value: Any) -> Any:
    return shape_of(cls).read(value, cls.model_validate)


def _scalar(value: Any) -> Any:
    if isinstance(value, float) and not math.isfinite(value):
        raise MismatchError("is not a finite number")
    if isinstance(value, str) and not value.isascii():
        try:
            value.encode()
        except UnicodeError:
            raise MismatchError("contains a surrogate, which UTF-8 cannot hold") from None
    return value


def _items(build: Converter, convert: Converter, values: Any) -> Any:
    done: list[Any] = []
    try:
        done.extend(map(convert, _exactly(list, values)))
    except MismatchError as error:
        raise MismatchError(error.problem, len(done), *error.path) from None
    except Exception:
        path = [len(done)] if values.__class__ is list else []
        raise MismatchError("does not match its annotation", *path) from None
    return build(done)


def _one_of(choices: Sequence[Any]) -> Converter:
    stored: list[Any] = [getattr(member, "value", member) for member in choices]
    # The keys include the class, because True equals 1.
    by_value = {(value.__class__, value): member for value, member in zip(stored, choices)}
    return lambda value: by_value[value.__class__, value]


def _fixed_tuple(items: list[Converter]) -> Converter:
    def convert(values: Any) -> Any:
        if len(_exactly(list, values)) != len(items):
            raise ValueError
        return tuple(under(index, item, values[index]) for index, item in enumerate(items))

    return convert

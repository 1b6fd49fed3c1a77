"""Compares a value with the one that readers will get, without using its class's equality."""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from datetime import date, time
from enum import Enum
from functools import cached_property, lru_cache
from inspect import getattr_static
from typing import Any, Final, get_args, get_origin

from kimberlite._annotations import ANY_KEY, MismatchError, field_type, members, under

_ABSENT: Final = object()
_CHANGED: Final = "would be read as a different value"

SCALARS: Final = frozenset({type(None), bool, int, float, str})


def compare(written: Any, read: Any, declared: Collection[Any] = ()) -> None:
    """Raises MismatchError for the first difference. ``declared`` has the field's classes."""
    kind: Any = read.__class__
    if written is read or (written.__class__ is kind and kind in SCALARS and written == read):
        return
    if written is _ABSENT or read is _ABSENT:
        raise MismatchError("is not stored, and " + _CHANGED)
    if written.__class__ is not kind and not _is_variant(written, kind, declared):
        raise MismatchError(
            f"has the class {written.__class__.__name__}, but would be read as {kind.__name__}"
        )
    if issubclass(kind, (list, tuple, deque, dict, set, frozenset)):
        _compare_items(written, read, declared)
    elif hasattr(read, "get_secret_value"):
        compare(written.get_secret_value(), read.get_secret_value())
    elif hasattr(kind, "__dataclass_fields__") or hasattr(kind, "model_fields"):
        _compare_attributes(written, read)
    elif issubclass(kind, (date, time)):
        # This compares the offset too, and works in the hour that daylight saving time repeats.
        if written.isoformat() != read.isoformat():
            raise MismatchError(_CHANGED)
    elif getattr(read, "__dict__", None) and not issubclass(kind, Enum):
        _compare_attributes(written, read)
    elif written != read:
        raise MismatchError(_CHANGED)


def _is_variant(written: Any, kind: Any, declared: Collection[Any]) -> bool:
    """Whether a value loses nothing by becoming an equal one of the class that its field names."""
    if kind is dict:
        return isinstance(written, Mapping)
    if kind is list and Sequence in declared:
        return isinstance(written, (list, tuple))
    if kind not in declared or kind is bool:
        return False
    if written.__class__ in (int, str, set, frozenset):
        return issubclass(kind, (written.__class__, float, set, frozenset))
    return (
        kind.__module__ in ("builtins", "datetime")
        and not (Any in declared or written.__class__ in declared)
        and isinstance(written, kind)
        and not isinstance(written, (bool, tuple))
        and (isinstance(written, Enum) or not getattr(written, "__dict__", None))
    )


def _compare_items(written: Any, read: Any, declared: Collection[Any]) -> None:
    if len(written) != len(read):
        raise MismatchError("would be read with a different number of items")
    if issubclass(read.__class__, (list, tuple, deque)):
        for index, pair in enumerate(zip(written, read)):
            under(index, compare, *pair, declared)
        return
    keys = {key: key for key in read}
    for key in written:
        if key not in keys:
            raise MismatchError("would be read with different keys or items")
        under(ANY_KEY, compare, key, keys[key], declared)
        if isinstance(read, dict):
            under(ANY_KEY, compare, written[key], read[key], declared)


def _compare_attributes(written: Any, read: Any) -> None:
    fields, excluded, declared = _layout(read.__class__)
    before, after = _attributes(written, fields), _attributes(read, fields)
    for name in {**before, **after}:
        if name not in excluded:
            old, new = before.get(name, _ABSENT), after.get(name, _ABSENT)
            under(name, compare, old, new, declared.get(name, ()))
    if hasattr(read, "model_extra"):
        compare(written.model_extra or {}, read.model_extra or {})


def _attributes(value: Any, fields: Sequence[str]) -> dict[str, Any]:
    return {**getattr(value, "__dict__", {}), **{n: getattr(value, n, _ABSENT) for n in fields}}


@lru_cache(maxsize=1024)
def _layout(cls: Any) -> tuple[tuple[str, ...], set[str], dict[str, list[Any]]]:
    """Returns a class's fields, those that are not compared, and the classes of each."""
    declared = getattr(cls, "model_fields", None) or getattr(cls, "__pydantic_fields__", {})
    hints = {name: field.annotation for name, field in declared.items()}
    excluded = {name for name, field in declared.items() if field.exclude}
    excluded.update(n for n in dir(cls) if type(getattr_static(cls, n, None)) is cached_property)
    for field in dataclasses.fields(cls) if hasattr(cls, "__dataclass_fields__") else ():
        hints[field.name] = field_type(cls, field.name, Any)
        if not (field.init or field.compare):
            excluded.add(field.name)
    fields = (*hints, *getattr(cls, "__private_attributes__", ()))
    return fields, excluded, {name: _classes(hint) for name, hint in hints.items()}


def _classes(hint: Any) -> list[Any]:
    """Returns the classes that an annotation names, at any depth."""
    found = list(members(hint))
    for member in found:
        found += [one for arg in get_args(member) for one in members(arg) if one not in found]
    return [get_origin(member) or member for member in found]

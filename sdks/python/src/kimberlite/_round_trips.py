"""Compares a value with the one that readers will get. A class's equality may omit fields."""

from __future__ import annotations

import dataclasses
import re
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cached_property, lru_cache
from inspect import getattr_static, isroutine
from itertools import chain, compress
from keyword import iskeyword
from operator import eq, is_
from typing import Any, Callable, Final, Literal, cast, get_args, get_origin
from uuid import UUID

from kimberlite._annotations import ANY_KEY, MismatchError, field_type, members, under

_ABSENT: Final = object()
_CHANGED: Final = "would be read as a different value"

_COLLECTIONS: Final = (list, tuple, deque, set, frozenset)
_NUMBERS: Final = (int, float, Decimal)
_DECLARED_DEPTH: Final = 8

_BY_EQUALITY: Final = frozenset(
    {type(None), bool, int, float, str, bytes, Decimal, UUID, date, timedelta}
)
"""The classes whose equality covers all of their data."""

_flatten: Final = chain.from_iterable
_values: Final = dict[Any, Any].values

Declared = Sequence[Collection[Any]]
"""The classes that an annotation names: those of the value, of its items, and so on."""


def compare(written: Any, read: Any, declared: Declared = ()) -> None:
    """Raises MismatchError for the first difference."""
    if _is_same(written, read):
        return
    kind: Any = read.__class__
    if written is _ABSENT or read is _ABSENT:
        raise MismatchError("is not stored, and " + _CHANGED)
    if written.__class__ is kind or _is_equal(written, read):
        _compare_contents(written, read, declared)
    elif not _compare_converted(written, read, declared):
        raise MismatchError(
            f"has the class {written.__class__.__name__}, but would be read as {kind.__name__}"
        )


def _is_same(written: Any, read: Any) -> bool:
    """Whether two values have the same classes and data throughout.

    This decides the usual case quickly. If it returns False, ``compare`` looks for the difference,
    and may find that it is harmless.
    """
    kind = read.__class__
    return written is read or (written.__class__ is kind and _sameness(kind)(written, read))


@lru_cache(maxsize=1024)
def _sameness(cls: Any) -> Callable[[Any, Any], bool]:
    """Returns ``_is_same`` for two values of one class."""
    if cls in _BY_EQUALITY:
        return eq
    if cls in _SAMENESS:
        return _SAMENESS[cls]
    if _has_fields(cls) and not issubclass(cls, (*_COLLECTIONS, dict)):
        return _compiled_sameness(cls)
    return is_


def _is_same_time(written: Any, read: Any) -> bool:
    return bool(written == read and written.utcoffset() == read.utcoffset())


def _are_same_items(written: Sequence[Any], read: Sequence[Any]) -> bool:
    classes = [*map(type, read)]
    if classes != [*map(type, written)]:
        return False
    distinct = set(classes)
    if distinct <= _BY_EQUALITY:
        return written == read
    if len(distinct) == 1:
        return _are_same_of_class(classes[0], written, read)
    for cls in distinct:
        selected = [one is cls for one in classes]
        if not _are_same_of_class(cls, [*compress(written, selected)], [*compress(read, selected)]):
            return False
    return True


def _are_same_of_class(cls: Any, written: Sequence[Any], read: Sequence[Any]) -> bool:
    """Compares the contents of many collections at once, which keeps the loops in native code."""
    if cls not in (list, tuple, dict):
        return all(map(_sameness(cls), written, read))
    if [*map(len, written)] != [*map(len, read)]:
        return False
    if not _are_same_items([*_flatten(written)], [*_flatten(read)]):
        return False
    return cls is not dict or _are_same_items(
        [*_flatten(map(_values, written))], [*_flatten(map(_values, read))]
    )


def _are_same_members(written: set[Any], read: set[Any]) -> bool:
    # With several classes, equal members could differ in their class, as 1 and True do.
    classes = {*map(type, written), *map(type, read)}
    return len(classes) <= 1 and classes <= _BY_EQUALITY and written == read


_SAMENESS: Final[dict[Any, Callable[[Any, Any], bool]]] = {
    datetime: _is_same_time,
    time: _is_same_time,
    list: _are_same_items,
    tuple: _are_same_items,
    dict: lambda written, read: _are_same_of_class(dict, [written], [read]),
    set: _are_same_members,
    frozenset: _are_same_members,
}


def _compiled_sameness(cls: Any) -> Callable[[Any, Any], bool]:
    """Compiles the comparison of a class's fields, because a loop would cost more than parsing."""
    fields, excluded, _ = _layout(cls)
    names = [name for name in fields if name not in excluded]
    if not all(name.isidentifier() and not iskeyword(name) for name in names):
        return is_
    tests = [
        f"((kind := (new := read.{name}).__class__) is (old := written.{name}).__class__"
        " and (old == new if kind in by_equality else old is new or sameness(kind)(old, new)))"
        for name in names
    ]
    if cls.__dictoffset__:
        # Any other attribute would be lost, or would have appeared.
        tests.append("is_known(written.__dict__) and is_known(read.__dict__)")
    if hasattr(cls, "model_extra"):
        tests.append("is_same(written.__pydantic_extra__, read.__pydantic_extra__)")
    # The source contains only the names of fields, as does that of a dataclass's own __init__.
    source = f"""def are_same(written, read):
        try:
            return {" and ".join(tests) or True}
        except Exception:
            return False"""
    scope: dict[str, Any] = {"by_equality": _BY_EQUALITY, "sameness": _sameness}
    scope.update(is_same=_is_same, is_known=frozenset(excluded).union(fields).issuperset)
    exec(source, scope)  # noqa: S102
    return cast("Callable[[Any, Any], bool]", scope["are_same"])


def _compare_contents(written: Any, read: Any, declared: Declared) -> None:
    kind: Any = read.__class__
    if issubclass(kind, (*_COLLECTIONS, dict)):
        _compare_items(written, read, declared[1:])
    elif hasattr(read, "get_secret_value"):
        compare(written.get_secret_value(), read.get_secret_value())
    elif _has_fields(kind):
        _compare_attributes(written, read)
    elif issubclass(kind, (date, time)):
        # This compares the offset too, and works in the hour that daylight saving time repeats.
        if written.isoformat() != read.isoformat():
            raise MismatchError(_CHANGED)
    elif _vars(read) and not issubclass(kind, Enum):
        _compare_attributes(written, read)
    elif written != read:
        raise MismatchError(_CHANGED)


def _is_equal(written: Any, read: Any) -> bool:
    """Whether values of two classes are equal, and the first has no attributes to lose."""
    if isinstance(read, dict):
        return isinstance(written, Mapping)
    # If both have attributes, they are compared next.
    return bool(
        (isinstance(written, Enum) or _vars(read) or not _vars(written)) and written == read
    )


def _compare_converted(written: Any, read: Any, declared: Declared) -> bool:
    """Compares a value that its field converts, such as a default that was never validated.

    Returns False if it is no such value. If the annotation names both classes, the class matters.
    """
    classes, old, new = declared[0] if declared else (), written.__class__, read.__class__
    if old in classes:
        # A model may store the values of its enums.
        return issubclass(old, Enum) and new not in classes and bool(written.value == read)
    if not any(one in new.__mro__[:-1] or (one is Sequence and new is list) for one in classes):
        return False
    if issubclass(old, _COLLECTIONS) and issubclass(new, _COLLECTIONS) and not _vars(written):
        _compare_items(written, read, declared[1:])
    elif old is dict and _has_fields(new):
        hints = _layout(read.__class__)[2]
        for name, item in written.items():
            under(ANY_KEY, compare, item, getattr(read, name, _ABSENT), hints.get(name, ()))
    else:
        return _is_same_scalar(written, read)
    return True


def _is_same_scalar(written: Any, read: Any) -> bool:
    old = written.__class__
    if isinstance(read, Enum):
        return bool(read.value == written)
    if old in (*_NUMBERS, str) and read.__class__ in _NUMBERS:
        # A float's shortest text can spell an integer that it does not equal, such as 10**23.
        is_rounded = {old, read.__class__} == {int, float} and written != read
        return not is_rounded and Decimal(str(written)) == Decimal(str(read))
    return old is str and _is_same_text(written, read)


def _is_same_text(written: str, read: Any) -> bool:
    """Whether a value that was parsed from a string, such as a date or a path, kept all of it."""
    if isinstance(read, (datetime, time, timedelta)):
        return not re.search(r"[.,]\d{6}\d*[1-9]", written)
    if isinstance(read, date):
        return written == read.isoformat()
    # Bytes may be taken for Base64.
    return not isinstance(read, bytes) or written.encode() == read


def _vars(value: Any) -> dict[str, Any]:
    return getattr(value, "__dict__", {})


def _has_fields(cls: Any) -> bool:
    return hasattr(cls, "__dataclass_fields__") or hasattr(cls, "model_fields")


def _stored_key(key: Any) -> Any:
    return key.value if isinstance(key, Enum) else key


def _compare_items(written: Any, read: Any, declared: Declared) -> None:
    if len(written) != len(read):
        raise MismatchError("would be read with a different number of items")
    if issubclass(read.__class__, (list, tuple, deque)):
        for index, pair in enumerate(zip(written, read)):
            under(index, compare, *pair, declared)
        return
    keys = {_stored_key(key): key for key in read}
    for key in written:
        if (found := keys.get(_stored_key(key), _ABSENT)) is _ABSENT:
            raise MismatchError("would be read with different keys or items")
        if isinstance(read, dict):
            # An enum and its value are the same key in JSON.
            under(ANY_KEY, compare, _stored_key(key), _stored_key(found))
            under(ANY_KEY, compare, written[key], read[found], declared)
        else:
            under(ANY_KEY, compare, key, found, declared)


def _compare_attributes(written: Any, read: Any) -> None:
    fields, excluded, declared = _layout(read.__class__)
    own = fields if written.__class__ is read.__class__ else _layout(written.__class__)[0]
    before, after = _attributes(written, own), _attributes(read, fields)
    for name in {**before, **after}:
        if name not in excluded:
            old, new = before.get(name, _ABSENT), after.get(name, _ABSENT)
            # A function that an object creates for itself, as a network does, is not data.
            if name in fields or not (isroutine(old) and isroutine(new)):
                under(name, compare, old, new, declared.get(name, ()))
    if hasattr(read, "model_extra"):
        compare(written.model_extra or {}, read.model_extra or {})


def _attributes(value: Any, fields: Sequence[str]) -> dict[str, Any]:
    return {**_vars(value), **{n: getattr(value, n, _ABSENT) for n in fields}}


@lru_cache(maxsize=1024)
def _layout(cls: Any) -> tuple[tuple[str, ...], set[str], dict[str, Declared]]:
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


def _classes(hint: Any) -> Declared:
    """Returns the classes that an annotation names at each depth, except those of dicts' keys."""
    levels: list[list[Any]] = []
    hints = [hint]
    # An alias can refer to itself.
    while hints and len(levels) < _DECLARED_DEPTH:
        found = [member for one in hints for member in members(one)]
        levels.append([])
        hints = list[Any]()
        for member in found:
            origin, args = get_origin(member) or member, get_args(member)
            levels[-1] += map(type, args) if origin is Literal else [origin]
            if origin is not Literal:
                is_mapping = hasattr(origin, "keys")
                hints += [arg for arg in args[is_mapping:] if arg not in hints]
    return levels

"""Copies the state of a snapshot."""

from __future__ import annotations

from copy import deepcopy
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, TypeVar
from uuid import UUID

S = TypeVar("S")

IMMUTABLE: Final = frozenset(
    {type(None), bool, int, float, str, bytes, Decimal, UUID, date, datetime, time, timedelta}
)
"""The classes whose values are their own copies."""

_COPY_PROTOCOL: Final = (
    "__deepcopy__",
    "__getattr__",
    "__getstate__",
    "__new__",
    "__reduce__",
    "__reduce_ex__",
    "__setstate__",
    "__slots__",
)


def copy_state(state: S) -> S:
    """Copies like ``deepcopy``, which for a list of dataclasses takes longer than loading it."""
    copied: S = _copy(state, {})
    return copied


def _copy(value: Any, memo: dict[int, Any]) -> Any:
    cls: Any = value.__class__
    if cls in IMMUTABLE:
        return value
    if (copied := memo.get(id(value))) is not None:
        return copied
    if cls is list:
        copied = memo[id(value)] = list[Any]()
        copied += [_copy(item, memo) for item in value]
    elif cls is dict:
        copied = memo[id(value)] = dict[Any, Any]()
        for key, item in value.items():
            copied[_copy(key, memo)] = _copy(item, memo)
    elif _is_plain_dataclass(cls):
        copied = memo[id(value)] = object.__new__(cls)
        fields = copied.__dict__
        for name, item in value.__dict__.items():
            fields[name] = item if item.__class__ in IMMUTABLE else _copy(item, memo)
    else:
        copied = deepcopy(value, memo)
    return copied


@lru_cache(maxsize=1024)
def _is_plain_dataclass(cls: Any) -> bool:
    """Whether a class is a dataclass whose instances are nothing but their ``__dict__``."""
    return hasattr(cls, "__dataclass_fields__") and all(
        getattr(cls, name, None) is getattr(object, name, None) for name in _COPY_PROTOCOL
    )

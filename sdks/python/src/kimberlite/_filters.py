"""Filters: which streams and events a call wants, packed for the library."""

from __future__ import annotations

import ctypes
import struct
from collections.abc import Iterable
from types import EllipsisType
from typing import Optional, TypeVar, Union

from kimberlite._generated import DataClass, InvalidArgumentError, InvalidDataClassError
from kimberlite._generated_abi import FILTER
from kimberlite._native import utf8

T = TypeVar("T")

Texts = Union[str, Iterable[str], EllipsisType]
"""One string, or several of which any may match. Only the default, ``...``, matches everything."""

Classes = Union[DataClass, Iterable[DataClass], EllipsisType]
"""The same for data classes."""

Prefix = Union[str, EllipsisType]
"""The same for the start of stream names."""

Filter = Optional[ctypes.Array[ctypes.c_char]]
"""A KmbFilter and the memory that it points to; None lets everything pass."""


def packed_filter(
    types: Texts, subjects: Texts, prefix: Prefix = ..., data_classes: Classes = ...
) -> Filter:
    """Returns a filter; None if no argument sets a condition."""
    if types is ... and subjects is ... and data_classes is ... and prefix is ...:
        return None
    start = b"" if prefix is ... else utf8(prefix, "prefix")
    if prefix is not ... and not start:
        raise _empty("prefix", "empty")
    type_texts, subject_texts = _encoded(types, "types"), _encoded(subjects, "subjects")
    texts = type_texts + subject_texts
    counts = len(start), len(type_texts), len(subject_texts), _class_bits(data_classes)
    lens, text = struct.pack(f"={len(texts)}I", *map(len, texts)), start + b"".join(texts)
    memory = ctypes.create_string_buffer(bytes(FILTER.size) + lens + text)
    lens_at = ctypes.addressof(memory) + FILTER.size
    FILTER.pack_into(memory, 0, lens_at + len(lens), len(text), lens_at if lens else 0, *counts)
    return memory


def with_old_types(types: Texts, codec: object) -> Texts:
    """Adds the old types that an EventCodec converts to these. Other decoders have none."""
    widen = getattr(codec, "_with_old_types", None)
    return types if types is ... or widen is None else widen(_listed(types, str, "types"))


def _empty(name: str, found: str) -> InvalidArgumentError:
    """The library would take such a value for no condition, and return everything."""
    return InvalidArgumentError(f"{name} is {found}; omit it to select all")


def _listed(values: T | Iterable[T] | EllipsisType | None, kind: type[T], name: str) -> list[T]:
    if values is ...:
        return []
    if values is None:
        raise _empty(name, "None")
    if isinstance(values, kind):
        return [values]
    if isinstance(values, (str, bytes)) or not isinstance(values, Iterable):
        found = type(values).__name__
        raise TypeError(f"{name} must be a {kind.__name__} or a list of them, not {found}")
    listed: list[T] = list(values)  # pyright: ignore[reportUnknownArgumentType]
    if not listed:
        raise _empty(name, "empty")
    return listed


def _encoded(values: Texts, name: str) -> list[bytes]:
    return [utf8(text, f"{name}[{i}]") for i, text in enumerate(_listed(values, str, name))]


def _class_bits(data_classes: Classes) -> int:
    bits = 0
    for i, value in enumerate(_listed(data_classes, DataClass, "data_classes")):
        if not isinstance(value, int) or isinstance(value, bool):
            raise TypeError(f"data_classes[{i}] must be a DataClass, not {type(value).__name__}")
        if value not in list(DataClass):
            raise InvalidDataClassError(f"data_classes[{i}] is {value}; use a member of DataClass")
        bits |= 1 << value
    return bits


__all__ = ["Classes", "Filter", "Prefix", "Texts", "packed_filter", "with_old_types"]

"""Owns results of the native library, and exposes their memory without copying it."""

from __future__ import annotations

import ctypes
import sys
from itertools import starmap
from struct import Struct
from typing import Any, Callable

from kimberlite._native import error_from_detail, quick


def assign(*assignments: tuple[object, str, object]) -> None:
    """Sets several attributes in one step, which a signal handler cannot interrupt."""
    any(starmap(setattr, assignments))


def struct_from(layout: Struct, get: Callable[..., int], *arguments: object) -> tuple[Any, ...]:
    """Calls a function of the library, and returns the fields of its last output."""
    out = ctypes.create_string_buffer(layout.size)
    if code := get(*arguments, out, None):
        raise error_from_detail(code, None)
    return layout.unpack(out.raw)


class Owned(ctypes.c_void_p):
    """A pointer to a result, which is freed when the pointer is collected."""

    value: Any
    _free: Callable[[Any], object]

    def __del__(self) -> None:
        if self:
            self._free(self)


class OwnedPage(Owned):
    """Owns a KmbPage."""

    _free = quick.kmb_page_free


class OwnedRecord(Owned):
    """Owns a KmbRecord."""

    _free = quick.kmb_record_free


class OwnedResult(Owned):
    """Owns a KmbQueryResult."""

    _free = quick.kmb_query_result_free


# Larger than any address. Views are slices of it, because ctypes would otherwise create a type
# for each size, which takes longer than decoding a page.
_Window: Any = ctypes.c_char * (sys.maxsize // 2)


def memory_of(owner: Owned) -> memoryview:
    """Returns a read-only view of all memory, by address, whose slices keep the owner alive."""
    memory = _Window.from_address(0)
    memory.owner = owner
    return memoryview(memory).cast("B").toreadonly()

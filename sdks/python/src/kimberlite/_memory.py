"""Owns results of the native library, and exposes their memory without copying it."""

from __future__ import annotations

import ctypes
import sys
from itertools import starmap
from typing import Any, Callable, Final

from kimberlite._native import quick


def assign(*assignments: tuple[object, str, object]) -> None:
    """Sets several attributes in one step, which a signal handler cannot interrupt."""
    any(starmap(setattr, assignments))


def unchecked(library: Any, name: str) -> Any:
    """Returns a function without a prototype, which is faster to call.

    Every argument must be None, or a ctypes object of the parameter's type.
    """
    return library[name]


class Owned(ctypes.c_void_p):
    """A pointer to a result, which is freed when the pointer is collected."""

    value: Any
    _free: Callable[[Any], object]

    def __del__(self) -> None:
        if self:
            self._free(self)


class OwnedPage(Owned):
    """Owns a KmbPage."""

    _free = unchecked(quick, "kmb_page_free")


class OwnedResult(Owned):
    """Owns a KmbQueryResult."""

    _free = unchecked(quick, "kmb_query_result_free")


# Larger than any address. Views are slices of it, because ctypes would otherwise create a type
# for each size, which takes longer than decoding a page.
_Window: Any = ctypes.c_char * (sys.maxsize // 2)


window: Final[Callable[[int], Any]] = _Window.from_address
"""Returns the memory from an address on. The caller must keep its owner alive."""

MEMORY: Final = window(0)
"""The process's memory, indexed by address. Slices are bytes, and cost no foreign call."""


def memory_of(owner: Owned) -> memoryview:
    """Like ``MEMORY``, but its slices are read-only views that keep the owner alive."""
    memory = window(0)
    memory.owner = owner
    return memoryview(memory).cast("B").toreadonly()

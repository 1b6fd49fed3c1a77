"""Tells which interpreter runs the package."""

from __future__ import annotations

import ctypes
import sys
from typing import Any, Final


def _is_subinterpreter() -> bool:
    try:
        api: Any = ctypes.pythonapi
        current = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyInterpreterState_Get", api))
        id_of = ctypes.PYFUNCTYPE(ctypes.c_int64, ctypes.c_void_p)(
            ("PyInterpreterState_GetID", api)
        )
    except AttributeError:
        return False  # Only CPython has subinterpreters.
    return bool(id_of(current()))


IS_SUBINTERPRETER: Final = _is_subinterpreter()
"""If true, the library must never call Python. On a thread of the library, ctypes runs a callback
in the main interpreter, which corrupts the memory of the one that the callback belongs to."""


def require_gil() -> None:
    """Raises ImportError unless the GIL is enabled for the life of the process.

    Threads share iterators that take each item in one step of the interpreter; see ``_buffers``.
    """
    # sys._is_gil_enabled() is also true while any thread imports an extension module.
    if getattr(sys.flags, "gil", 1) != 1:
        raise ImportError(
            "Kimberlite needs the GIL: on free-threaded Python, threads that share a subscription"
            " or a cursor could receive an event twice. Start Python with PYTHON_GIL=1 or -X gil=1,"
            " or use a standard build."
        )

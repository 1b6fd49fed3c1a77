"""Replaces hot functions with native versions from ``crates/kimberlite-ffi/src/python``.

The Python function defines the behavior. It runs if the interpreter lacks CPython's stable ABI,
and whenever the native version declines its input, which includes every invalid argument.
"""

from __future__ import annotations

import ctypes
import os
import sys
from typing import Any, Callable, Final, TypeVar

from kimberlite._generated import PanicError, VersionMismatchError
from kimberlite._native import library

FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])

_WORD: Final = ctypes.sizeof(ctypes.c_void_p)

NEW_TUPLE: Final[Any] = vars(tuple)["__new__"]
"""Native code creates named tuples with this function, because tuples have private state."""


def private_function(
    name: str, result: Any, *arguments: Any, loader: type[ctypes.CDLL] = ctypes.CDLL
) -> Any:
    """Declares a function that the library exports for this package only."""
    try:
        function = loader(library.path)[f"kmb_python_v1_{name}"]
    except AttributeError:
        raise VersionMismatchError(
            f"{library.path} has no function kmb_python_v1_{name}; install a package and a library"
            " of the same version"
        ) from None
    function.restype, function.argtypes = result, arguments
    return function


def _link() -> Callable[[bytes, object], Any] | None:
    """Returns the function that creates builtins, if this interpreter and library support them."""
    # Free-threaded builds have a larger object header.
    is_stable = sys.implementation.name == "cpython" and object.__basicsize__ == 2 * _WORD
    if not is_stable or os.environ.get("KIMBERLITE_PURE_PYTHON") == "1":
        return None
    try:
        loaded = ctypes.PyDLL(library.path)
        symbols, bind = loaded.kmb_python_v1_symbols, loaded.kmb_python_v1_bind
        symbols.restype, bind.restype = ctypes.c_char_p, ctypes.py_object
        names: list[str] = symbols().decode().split()
        found = [ctypes.addressof(ctypes.c_char.in_dll(ctypes.pythonapi, name)) for name in names]
    except AttributeError, ValueError:
        return None
    addresses = (ctypes.c_void_p * len(found))(*found)
    return lambda name, context: bind(addresses, name, ctypes.py_object(context))


_bind: Final = _link()


def accelerated(*constants: object) -> Callable[[FunctionT], FunctionT]:
    """Selects the native function of the same name, which also receives these constants."""

    def replace(function: Any) -> Any:
        context = function, constants, PanicError
        return (_bind and _bind(function.__name__.encode(), context)) or function

    return replace

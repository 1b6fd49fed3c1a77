"""Sends the library's log messages to the logger ``kimberlite`` of Python's logging."""

from __future__ import annotations

import atexit
import ctypes
import sys
from contextlib import suppress
from typing import Any, Final

from kimberlite._accelerator import private_function
from kimberlite._generated import LogLevel
from kimberlite._interpreters import IS_SUBINTERPRETER
from kimberlite._native import check, string_at, waiting

_METHODS: Final[dict[int, str]] = {
    LogLevel.ERROR: "error",
    LogLevel.WARN: "warning",
    LogLevel.INFO: "info",
}

_CALLBACK = ctypes.CFUNCTYPE(
    None,
    ctypes.c_void_p,
    ctypes.c_uint32,
    ctypes.c_void_p,
    ctypes.c_size_t,
    ctypes.c_void_p,
    ctypes.c_size_t,
)


def _log(
    _user_data: int | None, level: int, target: int, target_len: int, text: int, text_len: int
) -> None:
    name = string_at(target, target_len).decode("utf-8", "replace")
    message = string_at(text, text_len).decode("utf-8", "replace")
    if "logging" in sys.modules:
        import logging

        write = getattr(logging.getLogger("kimberlite"), _METHODS.get(level, "debug"))
        write("%s: %s", name, message)
    elif level <= LogLevel.WARN and sys.stderr:
        # This is what unconfigured logging does. Importing it here would make the threading module
        # mistake the library's thread for the main thread.
        with suppress(OSError, ValueError):
            sys.stderr.write(f"{name}: {message}\n")


# The library keeps the address of this object, so it must live as long as the process.
_callback: Final[Any] = (
    private_function("log_to_stderr", None) if IS_SUBINTERPRETER else _CALLBACK(_log)
)

_set_log: Final = private_function(
    "set_log", ctypes.c_uint32, ctypes.c_uint32, ctypes.c_void_p, ctypes.c_uint32, ctypes.c_void_p
)

# All interpreters share one callback. These are the priorities of their settings.
_SUBINTERPRETER_DEFAULT, _SUBINTERPRETER, _MAIN = range(3)

# It is emptied once the level is set. Only one thread can pop from a list.
_default_level: Final = [LogLevel.WARN]


def _set(level: LogLevel | None, priority: int) -> None:
    detail = ctypes.c_void_p()
    address = None if level is None else ctypes.cast(_callback, ctypes.c_void_p)
    priority = priority if IS_SUBINTERPRETER else _MAIN
    check(_set_log(priority, address, level or 0, ctypes.byref(detail)), detail)


def enable_logging(level: LogLevel | None = LogLevel.INFO) -> None:
    """Sends the library's log messages, up to a level, to the logger ``kimberlite``.

    Warnings and errors are sent by default; None turns them off too. The logger is called on a
    thread of the library. Messages never contain tokens or data.

    A process has one log. In a subinterpreter, messages go to standard error instead, and this call
    has no effect once the main interpreter has connected or set a level.
    """
    chosen = None if level is None else LogLevel(level)
    _default_level.clear()
    _set(chosen, _SUBINTERPRETER)


def log_by_default() -> None:
    """Enables warnings, unless a level was set. At import, its thread would rule out forking."""
    with suppress(IndexError):
        _set(_default_level.pop(), _SUBINTERPRETER_DEFAULT)


def _end() -> None:
    # The library must not call into an interpreter that is shutting down.
    _default_level.clear()
    waiting.kmb_log_set_callback(None, None, 0, None)


if not IS_SUBINTERPRETER:
    atexit.register(_end)

__all__ = ["enable_logging", "log_by_default"]

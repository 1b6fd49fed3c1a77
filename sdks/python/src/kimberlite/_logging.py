"""Sends the library's log messages to the logger ``kimberlite`` of Python's logging."""

from __future__ import annotations

import _thread
import atexit
import ctypes
import os
import sys
from contextlib import suppress
from typing import Any, Final

from kimberlite._accelerator import private_function
from kimberlite._forks import Process, this_process
from kimberlite._generated import LogLevel
from kimberlite._interpreters import IS_SUBINTERPRETER
from kimberlite._native import check, string_at, waiting

_METHODS: Final[dict[int, str]] = {
    LogLevel.ERROR: "error",
    LogLevel.WARN: "warning",
    LogLevel.INFO: "info",
}

_FORK_WAIT_S: Final = 1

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
        with _Forwarding.writing:
            write("%s: %s", name, message)
    elif level <= LogLevel.WARN and sys.stderr:
        # This is what unconfigured logging does. Importing it here would make the threading module
        # mistake the library's thread for the main thread.
        with _Forwarding.writing, suppress(OSError, ValueError):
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


class _Forwarding:
    """The setting, which a forked child inherits. The child's library starts without a callback."""

    level: LogLevel | None = LogLevel.WARN
    applied_in: Process | None = None
    # Held while a message is written. Unlike the locks of threading, gevent does not replace it.
    writing = _thread.RLock()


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
    _Forwarding.level, _Forwarding.applied_in = chosen, this_process()
    _set(chosen, _SUBINTERPRETER)


def log_by_default() -> None:
    """Starts forwarding when a process first connects, so that importing starts no thread."""
    if _Forwarding.applied_in is not (process := this_process()):
        _Forwarding.applied_in = process
        _set(level := _Forwarding.level, _SUBINTERPRETER_DEFAULT)
        # Another thread may have called enable_logging meanwhile.
        while level is not _Forwarding.level:
            _set(level := _Forwarding.level, _SUBINTERPRETER)


def _before_fork() -> None:
    """Waits for the message that is being written, or the child would inherit a locked stream."""
    # The wait is limited, because the logger may need a lock that the forking thread holds.
    _Forwarding.writing.acquire(timeout=_FORK_WAIT_S)


def _after_fork_in_parent() -> None:
    with suppress(RuntimeError):
        _Forwarding.writing.release()


def _after_fork_in_child() -> None:
    _Forwarding.writing = _thread.RLock()


def _end() -> None:
    # The library must not call into an interpreter that is shutting down.
    _Forwarding.level = None
    waiting.kmb_log_set_callback(None, None, 0, None)


if not IS_SUBINTERPRETER:
    atexit.register(_end)
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(
            before=_before_fork,
            after_in_parent=_after_fork_in_parent,
            after_in_child=_after_fork_in_child,
        )

__all__ = ["enable_logging", "log_by_default"]

"""The library's clock and timer, which every deadline, lease and pause of the package uses.

Test libraries such as freezegun and time-machine stop or move ``time.monotonic``, and with it the
timers of asyncio. Waits would then never end, and leases never expire.
"""

from __future__ import annotations

import ctypes
from ctypes import c_double, c_uint32, c_uint64, c_void_p
from typing import Callable, Final

from kimberlite._accelerator import accelerated, private_function
from kimberlite._completions import Operation

_now: Final = private_function("now", c_double, loader=getattr(ctypes, "PyDLL", ctypes.CDLL))
_now.__name__ = "now"

now: Final[Callable[[], float]] = accelerated()(_now)
"""Returns monotonic seconds. It runs no Python code and keeps the GIL, even if not accelerated."""

_submit_sleep: Final = private_function(
    "submit_sleep", c_uint32, c_uint64, c_void_p, c_uint64, c_void_p, c_void_p
)


def pause(duration_ms: int) -> Operation[None]:
    """Returns an operation that completes after a time."""
    return Operation(_submit_sleep, duration_ms, (), lambda _: None)

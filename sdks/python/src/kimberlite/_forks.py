"""Separates what a forked child has inherited from what it creates.

The library rejects inherited handles. This module covers what Python keeps on top of them: buffered
events, idle queues, event loops, files and locks.
"""

from __future__ import annotations

import _thread
import os
import sys
from _weakref import ref
from typing import Any, Callable, TypeVar

T = TypeVar("T")


class Process:
    """The process in which an object was created."""

    def __init__(self) -> None:
        self.is_parent = False
        """Set once a child has noticed the fork. Hot paths read this instead of ``is_current``."""
        self._owned: dict[ref[Any], Callable[[Any], None]] = {}

    @property
    def is_current(self) -> bool:
        """Whether this is the running process. Finalizers can run before any hook of the fork."""
        return self is this_process()

    def own(self, value: T, disown: Callable[[T], None]) -> None:
        """Calls ``disown(value)`` in a child, if the value is still alive at the fork."""
        self._owned[ref(value, self._owned.pop)] = disown

    def disown_all(self) -> None:
        """Runs in a child, for its parent."""
        self.is_parent = True
        for reference, disown in self._owned.copy().items():
            if (value := reference()) is not None:
                disown(value)


_processes: dict[int, Process] = {}


def this_process() -> Process:
    """Returns the running process, and first disowns what it has inherited.

    Connecting calls this too, because some hosts, such as uWSGI, fork without Python's hooks.
    """
    pid = os.getpid()
    if (process := _processes.get(pid)) is None:
        for other, parent in _processes.copy().items():
            if other != pid:
                parent.disown_all()
                _processes.pop(other, None)
        process = _processes.setdefault(pid, Process())
    return process


def _restart_imports() -> None:
    """Forgets the imports that the parent's other threads had begun.

    The package imports many modules on first use. Python would let the child wait forever for the
    thread that was importing one of them.
    """
    locks = getattr(sys.modules.get("_frozen_importlib"), "_module_locks", {})
    for name, reference in list(locks.items()):
        if getattr(reference(), "owner", None) in (None, _thread.get_ident()):
            continue
        locks.pop(name, None)
        if getattr(getattr(sys.modules.get(name), "__spec__", None), "_initializing", False):
            # A package gets its submodules as attributes only by importing them.
            for loaded in [one for one in sys.modules if f"{one}.".startswith(f"{name}.")]:
                del sys.modules[loaded]


def _start_child() -> None:
    _restart_imports()
    this_process()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_start_child)

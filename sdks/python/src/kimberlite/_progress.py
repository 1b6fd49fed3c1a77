"""Reports the progress of an import or export, to the caller's function or as a tqdm bar."""

from __future__ import annotations

import dataclasses
import importlib
import sys
from typing import Any, Callable, Optional, Union

from kimberlite._arrow import imported


@dataclasses.dataclass(frozen=True)
class Progress:
    """The progress of an import or export, including what an earlier run did."""

    events: int
    """The number of events transferred."""
    total_events: Optional[int]
    """The total number of events; None if it is not known in advance, as for a file to import."""
    bytes: int
    """The bytes read from or written to the file, or the bytes of event data from other sources."""
    total_bytes: Optional[int]
    """The size of the file to import; None otherwise."""


ProgressChoice = Union[bool, Callable[[Progress], object], None]
"""A function, which is called after every batch; ``True`` for a bar of tqdm on standard error,
``False`` for none; ``None`` for a bar where tqdm is installed and standard error is a terminal."""


class Reporter:
    """Reports progress in the way that the caller chose."""

    def __init__(self, choice: ProgressChoice, what: str) -> None:
        """Prepares reporting; nothing is shown before the first report."""
        if not (choice is None or isinstance(choice, bool) or callable(choice)):
            kind = type(choice).__name__
            raise TypeError(f"progress must be a bool, None or a function, not {kind}")
        self._callback = choice if callable(choice) else None
        self._what = what
        self._make_bar = _bar_maker(choice)
        self._bar: Any = None

    def report(self, progress: Progress) -> None:
        """Reports progress; an exception from the caller's function ends the transfer."""
        if self._callback is not None:
            self._callback(progress)
        if self._make_bar is None:
            return
        by_bytes = progress.total_bytes is not None
        done = progress.bytes if by_bytes else progress.events
        if self._bar is None:
            self._bar = self._make_bar(
                desc=self._what,
                total=progress.total_bytes if by_bytes else progress.total_events,
                initial=done,
                unit="B" if by_bytes else " events",
                unit_scale=True,
            )
        self._bar.update(done - self._bar.n)

    def close(self) -> None:
        """Closes the bar, which stays visible."""
        if self._bar is not None:
            self._bar.close()


def _bar_maker(choice: ProgressChoice) -> Any:
    """Returns the class of the bar, or None if there should be no bar."""
    if choice is True:
        return imported("tqdm.auto", "progress=True").tqdm
    # Under pythonw there is no standard error.
    if choice is not None or sys.stderr is None or not sys.stderr.isatty():
        return None
    try:
        return importlib.import_module("tqdm.auto").tqdm
    except ImportError:
        return None


__all__ = ["Progress", "ProgressChoice", "Reporter"]

"""Times and durations as ISO 8601 strings. An invalid string raises ValueError."""

from __future__ import annotations

import re
from datetime import datetime, time, timedelta
from typing import Final

from kimberlite._annotations import MismatchError

# fromisoformat also accepts other notations, and reads 24:00 as midnight.
_INSTANT: Final = re.compile(
    r"\d{4}-\d\d-\d\dT(?!24)\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)", re.ASCII
)
_TIME: Final = re.compile(
    r"(?!24)\d\d:\d\d(?::\d\d(?:\.\d{1,6}0*)?)?(?:Z|[+-]\d\d:\d\d)?", re.ASCII
)
# Java puts a sign on each part of a negative duration.
_DURATION: Final = re.compile(
    r"([+-]?)P(?=.)(?:(-?\d+)W)?(?:(-?\d+)D)?"
    r"(?:T(?=.)(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?\d+)(?:[.,](\d{1,6})0*)?S)?)?",
    re.ASCII,
)
TIME_SPAN: Final = re.compile(
    r"(-?)()(?:(\d+)\.)?([01]\d|2[0-3]):([0-5]\d):([0-5]\d)(?:\.(\d{1,6})0*)?", re.ASCII
)
"""A duration as .NET writes it, with the same groups as one in ISO 8601."""


def parse_instant(text: str) -> datetime:
    """Parses RFC 3339, up to microseconds."""
    if not _INSTANT.fullmatch(text):
        raise MismatchError("is not an RFC 3339 time with a time zone")
    return datetime.fromisoformat(text)


def parse_time(text: str) -> time:
    """Parses a time of day in whole microseconds."""
    if not _TIME.fullmatch(text):
        raise ValueError
    return time.fromisoformat(text)


def parse_duration(text: str) -> timedelta:
    """Parses whole microseconds. Years and months are invalid, because their length varies."""
    if not (found := _DURATION.fullmatch(text) or TIME_SPAN.fullmatch(text)):
        raise ValueError
    sign, *parts, fraction = found.groups("")
    weeks, days, hours, minutes, seconds = (int(part or 0) for part in parts)
    microseconds = int(f"{fraction:0<6}") * (-1 if parts[-1].startswith("-") else 1)
    duration = timedelta(days, seconds, microseconds, 0, minutes, hours, weeks)
    return -duration if sign == "-" else duration


def format_duration(duration: timedelta) -> str:
    """Returns hours, minutes and seconds, such as PT1H30M."""
    total = duration // timedelta.resolution
    minutes, microseconds = divmod(abs(total), 60_000_000)
    seconds = f"{microseconds // 1_000_000}.{microseconds % 1_000_000:06}".rstrip("0").rstrip(".")
    parts = f"{minutes // 60}H", f"{minutes % 60}M", f"{seconds}S"
    text = "".join(part for part in parts if part[:-1] != "0")
    return f"{'-' if total < 0 else ''}PT{text or '0S'}"

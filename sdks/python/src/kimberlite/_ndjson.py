"""Events as lines of JSON, and how to find the place at which an export continues.

The library writes the lines, with the formatter of ``kimberlite export``. Each is an object with
``offset``, ``timestamp``, and ``data``, or ``data_base64`` if the data is not UTF-8, and then the
attributes that the event has.
"""

from __future__ import annotations

import datetime
import json
import os
import re
from collections.abc import Iterator
from ctypes import byref, c_size_t, c_uint32, c_void_p
from functools import cache
from typing import BinaryIO, Callable, Final, cast

from kimberlite._accelerator import private_function
from kimberlite._generated import InvalidArgumentError, Limit, SystemEventType
from kimberlite._generated_abi import PAGE, RECORD
from kimberlite._memory import Owned, OwnedRecord
from kimberlite._native import check, string_at

_MAX_TEXT_BYTES: Final = Limit.EVENT_BYTES + 3 * Limit.ATTRIBUTE_BYTES + Limit.METADATA_BYTES
# In JSON, a byte takes at most six.
MAX_LINE_BYTES: Final = 6 * _MAX_TEXT_BYTES + 1024
# How much of a file to read at a time when looking for its last line.
_STEP_BYTES: Final = 65536
_NS: Final = 1_000_000_000
_SECOND: Final = datetime.timedelta(seconds=1)
_EPOCH: Final = datetime.datetime(1970, 1, 1)

# The beginning of every line of an export.
_LINE_BEGINS: Final = b'{"offset":'
_COMMIT_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)\.(\d{9})Z", re.ASCII)
_FIRST: Final = re.compile(rb'\{"offset":(\d+),')


@cache
def _export_lines() -> Callable[..., int]:
    inputs = c_void_p, c_size_t, c_size_t
    function = private_function("export_lines", c_uint32, *inputs, c_void_p, c_void_p, c_void_p)
    return cast("Callable[..., int]", function)


def offsets_of(page: Owned) -> range:
    """Returns the offsets of the events in a KmbPage that was read without a filter."""
    count, first, *_ = PAGE.unpack(string_at(page, PAGE.size))
    return range(first, first + count)


def lines_of(page: Owned, count: int) -> Iterator[bytes]:
    """Yields the lines of a KmbPage's first events, many at a time and with their newlines."""
    done = c_size_t()
    while done.value < count:
        lines, detail = OwnedRecord(), c_void_p()
        outputs = byref(lines), byref(done), byref(detail)
        check(_export_lines()(page, done.value, count, *outputs), detail)
        yield string_at(*RECORD.unpack(string_at(lines, RECORD.size)))


def last_line(file: BinaryIO, name: str) -> tuple[int, bytes]:
    """Returns the end of a file's last complete line, and the line; empty if there is none."""
    start = file.seek(0, os.SEEK_END)
    tail = b""
    while True:
        end = tail.rfind(b"\n") + 1
        begin = tail.rfind(b"\n", 0, end - 1) + 1 if end else 0
        if begin or start == 0:
            rest = tail[end : end + len(_LINE_BEGINS)]
            if not _LINE_BEGINS.startswith(rest):
                # Only the unfinished line of an export may be discarded.
                break
            return start + end, tail[begin:end]
        if len(tail) > 2 * MAX_LINE_BYTES:
            break
        # The step doubles, so that a long line is not read over and over.
        step = min(max(len(tail), _STEP_BYTES), start)
        start -= step
        file.seek(start)
        tail = file.read(step) + tail
    raise InvalidArgumentError(f"{name}: the last line was not written by an export")


def first_offset(file: BinaryIO, name: str) -> int:
    """Returns the offset in a file's first line."""
    file.seek(0)
    found = _FIRST.match(file.read(40))
    if found is None:
        raise InvalidArgumentError(f"{name}: the first line was not written by an export")
    return int(found[1])


def line_count(file: BinaryIO) -> int:
    """Returns the number of complete lines in a file."""
    file.seek(0)
    return sum(chunk.count(b"\n") for chunk in iter(lambda: file.read(_STEP_BYTES), b""))


def first_erased(file: BinaryIO, erased: list[range]) -> int | None:
    """Returns the first offset in the sorted ranges whose line is complete and not a tombstone."""
    file.seek(0)
    ranges = iter(erased)
    current = next(ranges, None)
    for line in file:
        found = _FIRST.match(line)
        if found is None or not line.endswith(b"\n"):
            continue
        offset = int(found[1])
        while current is not None and current.stop <= offset:
            current = next(ranges, None)
        if current is None:
            break
        if offset in current and not is_tombstone(line):
            return offset
    return None


def offset_of(line: bytes, name: str) -> int:
    """Returns the offset in a line of an export."""
    try:
        offset = json.loads(line)["offset"]
        if type(offset) is int and offset >= 0:
            return offset
    except ValueError, TypeError, KeyError, RecursionError:
        pass
    raise InvalidArgumentError(f"{name}: the last line was not written by an export") from None


def is_tombstone(line: bytes) -> bool:
    """Returns whether a line of an export stands for an erased event."""
    return bool(json.loads(line).get("type") == SystemEventType.ERASED)


def commit_ns(line: bytes) -> int | None:
    """Returns the commit time in a line that ``offset_of`` accepts, if an export wrote it."""
    text = json.loads(line).get("timestamp")
    if not isinstance(text, str) or not (found := _COMMIT_TIME.fullmatch(text)):
        return None
    try:
        seconds = (datetime.datetime.fromisoformat(found[1]) - _EPOCH) // _SECOND
    except ValueError:
        return None
    return seconds * _NS + int(found[2])


__all__ = [
    "commit_ns",
    "first_erased",
    "first_offset",
    "is_tombstone",
    "last_line",
    "line_count",
    "lines_of",
    "offset_of",
    "offsets_of",
]

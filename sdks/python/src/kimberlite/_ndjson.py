"""Events as lines of JSON, exactly as the command ``kimberlite export`` writes them.

Each line is an object with ``offset``, ``timestamp``, and ``data``, or ``data_base64`` if the data
is not UTF-8, and then the attributes that the event has. The library reads such lines.
"""

from __future__ import annotations

import base64
import datetime
import json
import os
import re
from typing import BinaryIO, Final

from kimberlite._attributes import NO_VALUES, values_of
from kimberlite._generated import InvalidArgumentError, Limit, SystemEventType
from kimberlite.types import Event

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
_ATTRIBUTES: Final = ("type", "subject", "event_id", "time", "metadata")
_MOMENT: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(?:Z|([+-]\d\d:\d\d))")
_FIRST: Final = re.compile(rb'\{"offset":(\d+),')
# Characters that JSON does not escape, but that control a terminal, or reverse or hide text.
_UNSAFE: Final = re.compile("[\x7f-\x9f\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]")
_to_json: Final = json.JSONEncoder(ensure_ascii=False).encode


def line_of(event: Event) -> bytes:
    """Returns an event's line, including the newline."""
    offset, data, timestamp_ns = event
    head = f'{{"offset":{offset},"timestamp":"{rfc3339(timestamp_ns)}",'
    tail = "" if values_of(event) == NO_VALUES else _attribute_members(event)
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return f'{head}"data_base64":"{base64.b64encode(data).decode()}"{tail}}}\n'.encode()
    return f'{head}"data":{_quoted(text)}{tail}}}\n'.encode()


def _attribute_members(event: Event) -> str:
    time = None if event.time_ns is None else rfc3339(event.time_ns)
    texts = event.type, event.subject, event.event_id, time, event.metadata_json
    return "".join(f',"{name}":{_quoted(text)}' for name, text in zip(_ATTRIBUTES, texts) if text)


def _quoted(text: str) -> str:
    quoted = _to_json(text)
    if not text.isascii() or "\x7f" in text:
        return _UNSAFE.sub(lambda found: f"\\u{ord(found[0]):04x}", quoted)
    return quoted


def rfc3339(timestamp_ns: int) -> str:
    """Formats a time in UTC with nanoseconds, which Python's own types do not have."""
    seconds, ns = divmod(timestamp_ns, _NS)
    return f"{(_EPOCH + datetime.timedelta(seconds=seconds)).isoformat()}.{ns:09d}Z"


def _time_ns(text: object) -> int | None:
    """Reads a time that has exactly the form that an export writes, and fits an attribute."""
    if not isinstance(text, str) or not (found := _MOMENT.fullmatch(text)):
        return None
    try:
        seconds = (datetime.datetime.fromisoformat(found[1]) - _EPOCH) // _SECOND
        time_ns = seconds * _NS + int(found[2] or 0)
        return time_ns if rfc3339(time_ns) == text and -(2**63) <= time_ns < 2**63 else None
    except ValueError, OverflowError:
        return None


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
        if offset in current and json.loads(line).get("type") != SystemEventType.ERASED:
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


def commit_ns(line: bytes) -> int | None:
    """Returns the commit time in a line that ``offset_of`` has accepted."""
    return _time_ns(json.loads(line).get("timestamp"))


__all__ = [
    "commit_ns",
    "first_offset",
    "last_line",
    "line_of",
    "offset_of",
    "rfc3339",
]

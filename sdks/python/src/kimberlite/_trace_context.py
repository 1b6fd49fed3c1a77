"""Adds a ``traceparent`` to the events of a write, and the same one to those of its retry."""

from __future__ import annotations

import re
from array import array
from collections import OrderedDict
from io import BytesIO
from typing import Any, Final

from kimberlite._batches import to_packed
from kimberlite._generated import Attribute, Limit
from kimberlite._retries import CommittedKey, Write

_MAX_REMEMBERED: Final = 65536
# An escaped letter could spell the same name.
_TAKEN: Final = re.compile(rb'"traceparent"|\\u00[67]')

# All clients share this, because a retry may use a new one. The batch's size is part of the key,
# because different databases issue the same append keys.
_remembered: OrderedDict[tuple[int, ...], str] = OrderedDict()


def _extended(metadata: bytes, member: bytes) -> bytes:
    """Inserts a member before the closing brace. Invalid JSON stays invalid."""
    head, brace, tail = (metadata or b"{}").rpartition(b"}")
    if not brace or _TAKEN.search(metadata):
        return metadata
    comma = b"" if head.rstrip().endswith(b"{") else b","
    extended = head + comma + member + brace + tail
    return extended if len(extended) <= Limit.METADATA_BYTES else metadata


class TracedWrite:
    """The packed events of an append or a transaction."""

    def __init__(self, write: Write[Any]) -> None:
        self._write = write
        self._data, lens, self.count, self._attributes = to_packed(write.arguments[-3])
        self._lens = array("I", lens)
        self._traceparent: str | None = None

    def _column(self, attribute: Attribute) -> tuple[int, list[int]]:
        """Returns the index at which a column's lengths belong, and those lengths."""
        present, bit = self._attributes, 1 << attribute
        first = (1 + bin(present & (bit - 1)).count("1")) * self.count
        lens = list(self._lens[first : first + self.count]) if present & bit else [0] * self.count
        return first, lens

    def inject(self, traceparent: str | None) -> None:
        """Makes the write send a trace context; with a key, that of the first attempt."""
        write = self._write
        if write.key is not None:
            traceparent = _remembered.get((*write.key, len(self._data)))
        self._traceparent = traceparent
        if traceparent is None:
            return
        member = f'"traceparent":"{traceparent}"'.encode()
        # Metadata is the last column.
        first, sizes = self._column(Attribute.METADATA)
        start = len(self._data) - sum(sizes)
        given = map(BytesIO(self._data[start:]).read, sizes)
        # An idempotent repeat of an event with an id must have identical content.
        _, ids = self._column(Attribute.EVENT_ID)
        values = [old if has_id else _extended(old, member) for old, has_id in zip(given, ids)]
        data = self._data[:start] + b"".join(values)
        if not len(self._data) < len(data) <= Limit.BATCH_BYTES:
            return
        lens = self._lens[:first] + array("I", map(len, values))
        sent, submit = list(write.arguments), write.function
        sent[-3] = data, lens.tobytes(), self.count, self._attributes | 1 << Attribute.METADATA

        # The write keeps its arguments, because a CommittedKey has their checksum.
        def submit_instead(client: object, queue: object, *rest: object) -> int:
            return submit(client, queue, *sent, *rest[len(sent) :])

        write.function = submit_instead

    def remember(self) -> None:
        """Keeps the trace context of a failed write for its retry."""
        if self._write.key is None or isinstance(self._write.key, CommittedKey):
            return
        key = (*self._write.key, len(self._data))
        if self._traceparent is None:
            _remembered.pop(key, None)
            return
        _remembered[key] = self._traceparent
        if len(_remembered) > _MAX_REMEMBERED:
            _remembered.popitem(last=False)

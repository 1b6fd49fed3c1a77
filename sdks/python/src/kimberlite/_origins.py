"""Where the events of a filter or a follower are, and who wrote them."""

# Annotations are not postponed here, because typing would compile them and slow down the import.
import ctypes
from collections.abc import Sequence
from typing import Any, NamedTuple, Optional

from kimberlite._abi import ORIGINS
from kimberlite._native import error_from_detail, quick, string_at


class Source(NamedTuple):
    """A stream and a writer, which many events of a page share."""

    stream_id: int
    stream: str
    written_by: Optional[str]
    acting_for: Optional[str]
    purpose: Optional[str]


class Origins(NamedTuple):
    """A value for each event of a page, and the offset at which the next read continues."""

    offsets: Sequence[int]
    positions: Sequence[int]
    sources: Sequence[Source]
    resume_offset: int

    def tail(self, start: int) -> "Origins":
        """Returns the origins from an index on."""
        columns = self.offsets[start:], self.positions[start:], self.sources[start:]
        return Origins(*columns, self.resume_offset)


_OriginsOut: Any = ctypes.c_char * ORIGINS.size
_TEXTS = len(Source._fields) - 1


def _numbers(kind: str, address: int, count: int) -> Sequence[int]:
    from array import array

    numbers: array[int] = array(kind)
    numbers.frombytes(string_at(address, count * numbers.itemsize))
    return numbers


def origins_of(page: ctypes.c_void_p, resume_offset: int) -> Origins:
    """Copies the origins of one of the library's pages."""
    out = _OriginsOut()
    if code := quick.kmb_page_origins(page, out, None):
        raise error_from_detail(code, None)
    count, offsets, positions, numbers, source_count, ids, text_at, text_len, ends_at = (
        ORIGINS.unpack(out)
    )
    text, ends = string_at(text_at, text_len), _numbers("I", ends_at, source_count * _TEXTS)
    texts = iter([text[start:end].decode() or None for start, end in zip([0, *ends], ends)])
    # Zipping the same iterator once per text splits the texts into sources.
    sources = list(map(Source._make, zip(_numbers("Q", ids, source_count), *[texts] * _TEXTS)))
    if source_count == 1:
        each = sources * count
    else:
        each = list(map(sources.__getitem__, _numbers("I", numbers, count)))
    return Origins(
        _numbers("Q", offsets, count), _numbers("Q", positions, count), each, resume_offset
    )


__all__ = ["Origins", "Source", "origins_of"]

"""Where the events of a filter or a follower are, and who wrote them, as pickles store it."""

# Annotations are not postponed here, because typing would compile them and slow down the import.
from collections.abc import Sequence
from typing import NamedTuple, Optional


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

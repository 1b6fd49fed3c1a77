"""Imports and exports, whose steps both the synchronous and the asyncio client can run."""

from __future__ import annotations

import dataclasses
import errno
import gzip
import io
import os
import stat
import sys
from collections.abc import AsyncIterable, Callable, Iterable, Iterator, Sized
from contextlib import closing
from functools import partial
from io import BufferedIOBase
from itertools import islice
from typing import IO, Any, BinaryIO, Final, Union, cast

from kimberlite import _operations as operations
from kimberlite import _queries as queries
from kimberlite import _reads as reads
from kimberlite._attributes import Appendable, NewEvent, values_of
from kimberlite._batches import BATCH_EVENTS
from kimberlite._before_write import BeforeWrite, hooked
from kimberlite._error_base import KimberliteError
from kimberlite._forks import this_process
from kimberlite._generated import (
    InvalidArgumentError,
    Limit,
    LimitExceededError,
    OffsetMismatchError,
    OffsetOutOfRangeError,
    RemovedError,
    SystemEventType,
)
from kimberlite._generated_options import READ_DEFAULTS, SKIP_EXPIRED_INDEX
from kimberlite._import_lines import read_lines
from kimberlite._imports import ImportState, events_of, import_batch
from kimberlite._memory import Owned
from kimberlite._native import u64
from kimberlite._ndjson import (
    commit_ns,
    first_erased,
    first_offset,
    is_tombstone,
    last_line,
    line_count,
    lines_of,
    offset_of,
    offsets_of,
)
from kimberlite._progress import Progress, ProgressChoice, Reporter
from kimberlite._steps import RunStep
from kimberlite.types import Offset, StreamId, StreamInfo

PathOrFile = Union[str, "os.PathLike[str]", BinaryIO, BufferedIOBase]
"""A file name, or a file opened in binary mode."""

Source = Union[PathOrFile, Iterable[Appendable]]
"""A source to import: an NDJSON file, or the events themselves."""

AsyncSource = Union[Source, AsyncIterable[Appendable]]
"""A source to import on asyncio, which may yield its events asynchronously."""

_SourceEvent = Union[bytes, NewEvent]

# An import reads this far ahead, which is the size of the CLI's batches.
_APPEND_BYTES: Final = 4 << 20
_FILE_BUFFER: Final = 1 << 20

_PLACEHOLDER: Final = NewEvent(b"", type=SystemEventType.PLACEHOLDER)


@dataclasses.dataclass(frozen=True)
class Transferred:
    """The result of an import or an export."""

    first_offset: Offset
    """The offset of the first event in the stream."""
    events: int
    """The number of events in the source or the file."""
    new_events: int
    """How many of them this call transferred; the others were there from an earlier run."""
    skipped_events: int = 0
    """How many of the new events are placeholders, because of an import's ``skip_erased``."""


@dataclasses.dataclass
class TransferStream:
    """The stream of a transfer, and how the client runs the steps."""

    step: RunStep
    client: int
    stream_id: StreamId | str
    timeout_ms: int | None

    async def info(self) -> StreamInfo:
        """Returns information about the stream."""
        return await self.step(reads.stream_info(self.client, self.stream_id, self.timeout_ms))

    def reader(self, offset: int, page_events: int, skip_expired: bool = False) -> reads.Reader:
        """Opens a reader at an offset, which the caller has to close."""
        options = list(READ_DEFAULTS)
        options[SKIP_EXPIRED_INDEX] = skip_expired
        selection = reads.Selection(self.stream_id, offset, options=tuple(options))
        return reads.Reader(self.client, selection, page_events, 0, self.timeout_ms)

    async def erased(self) -> list[range]:
        """Returns the ranges of erased offsets, sorted by their start."""
        sql = (
            "SELECT first_offset, end_offset FROM _removals"
            " WHERE stream_id = ? AND kind = 'erased' ORDER BY first_offset"
        )
        params = [(await self.info()).stream_id]
        rows = await self.step(queries.query(self.client, sql, params, None, self.timeout_ms))
        return [range(row[0], row[1]) for row in rows]


def _size(event: _SourceEvent) -> int:
    """Returns how many bytes of an append an event takes."""
    if isinstance(event, bytes):
        return len(event)
    return len(event.data) + sum(map(len, values_of(event)))


class _Batches:
    """Splits events into batches that fit into an append, using little memory."""

    total_events: int | None = None
    total_bytes: int | None = None
    file_name: str | None = None
    """Set if the batches are the lines of a file instead of events."""

    def __init__(self) -> None:
        self.batch_events = BATCH_EVENTS
        self.events = 0
        self.bytes = 0
        self._failure: Exception | None = None

    async def next(self, step: RunStep) -> list[_SourceEvent]:
        """Returns the next events; an empty list at the end."""
        raise NotImplementedError

    def rewind(self) -> bool:
        """Starts again at the first event; returns False if the source can be read only once."""
        return False

    def close(self) -> None:
        """Releases resources; no more events are read."""

    def _take(self, events: Iterator[_SourceEvent]) -> list[_SourceEvent]:
        """Returns a batch.

        If an error follows the first event, it is raised with the next batch, so that the events
        before the error are imported.
        """
        if self._failure is not None:
            raise self._failure
        batch: list[_SourceEvent] = []
        size = 0
        try:
            for event in islice(events, self.batch_events):
                batch.append(event)
                size += _size(event)
                if size >= _APPEND_BYTES:
                    break
        except Exception as error:
            if not batch:
                raise
            self._failure = error
        return batch

    def _checked(self, event: object) -> _SourceEvent:
        """Checks an event from the caller, and copies it if it could change later."""
        location = f"event {self.events} of the source"
        if not isinstance(event, (bytes, NewEvent)):
            try:
                event = bytes(memoryview(cast("Any", event)))
            except TypeError:
                kind = type(event).__name__
                raise TypeError(
                    f"{location} must be bytes, bytearray, memoryview or NewEvent, not {kind}"
                ) from None
        data = event if isinstance(event, bytes) else event.data
        if len(data) > Limit.EVENT_BYTES:
            raise LimitExceededError(
                f"{location} has {len(data)} bytes; an event has at most {Limit.EVENT_BYTES}",
                value=Limit.EVENT_BYTES,
            )
        self.events += 1
        self.bytes += _size(event)
        return event


class _Lines(_Batches):
    """Reads the lines of an NDJSON file."""

    def __init__(self, source: PathOrFile, records: str | None) -> None:
        super().__init__()
        self._records = records
        file, self.file_name, self.is_owned = _opened(source, "rb")
        self._compressed = file
        self._file = _decompressed(file, self.file_name) if self.is_owned else file
        if self._file is file and self.is_owned:
            self.total_bytes = os.fstat(self._file.fileno()).st_size
        # A GzipFile claims to be seekable even if it reads a pipe.
        inner = file.fileobj if isinstance(file, gzip.GzipFile) else file
        is_seekable = isinstance(inner, (io.BufferedReader, io.BytesIO)) and inner.seekable()
        self._start = (0 if self.is_owned else file.tell()) if is_seekable else None
        self._events = self._lines()

    async def next(self, step: RunStep) -> list[_SourceEvent]:
        return await step(lambda: self._take(self._events))

    def rewind(self) -> bool:
        if self._start is not None:
            self._file.seek(self._start)
            self._events, self.bytes, self._failure = self._lines(), 0, None
        return self._start is not None

    def close(self) -> None:
        if self.is_owned:
            self._file.close()
            self._compressed.close()

    def _lines(self) -> Iterator[_SourceEvent]:
        for line in read_lines(self._file, self.file_name or "", self._records):
            self.bytes += len(line)
            yield line


class _Events(_Batches):
    """Reads events from the caller's iterable."""

    def __init__(self, source: Iterable[Appendable]) -> None:
        super().__init__()
        if isinstance(source, Sized):
            self.total_events = len(source)
        self._source, self._events = source, map(self._checked, source)

    async def next(self, step: RunStep) -> list[_SourceEvent]:
        # This runs on the caller's thread, because the caller's generator may depend on it.
        return self._take(self._events)

    def rewind(self) -> bool:
        if isinstance(self._source, (list, tuple)):
            self._events = map(self._checked, self._source)
            self.events, self.bytes, self._failure = 0, 0, None
        return isinstance(self._source, (list, tuple))


class _AsyncEvents(_Batches):
    """Reads events from the caller's asynchronous iterable."""

    def __init__(self, source: AsyncIterable[Appendable]) -> None:
        super().__init__()
        self._events = source.__aiter__()

    async def next(self, step: RunStep) -> list[_SourceEvent]:
        gathered: list[_SourceEvent] = []
        size = 0
        while len(gathered) < self.batch_events and size < _APPEND_BYTES:
            try:
                event = self._checked(await self._events.__anext__())
            except StopAsyncIteration:
                break
            except Exception as error:
                self._failure = self._failure or error
                break
            gathered.append(event)
            size += _size(event)
        if not gathered and self._failure is not None:
            raise self._failure
        return gathered


def _batches(source: AsyncSource, records: str | None, batch_events: int) -> _Batches:
    if not 1 <= u64(batch_events, "batch_events") <= Limit.BATCH_EVENTS:
        raise InvalidArgumentError(
            f"batch_events is {batch_events}; it must be from 1 to {Limit.BATCH_EVENTS}"
        )
    batches: _Batches
    if isinstance(source, (bytes, bytearray, memoryview, NewEvent)):
        raise TypeError("source is a single event; pass a list of events, or a file name")
    if isinstance(source, (str, os.PathLike)) or hasattr(source, "readline"):
        batches = _Lines(cast("PathOrFile", source), records)
    elif records is not None:
        raise TypeError("records applies only to a file")
    elif isinstance(source, AsyncIterable):
        batches = _AsyncEvents(source)
    elif isinstance(source, Iterable):
        batches = _Events(source)
    else:
        kind = type(source).__name__
        raise TypeError(f"source must be a file or an iterable of events, not {kind}")
    batches.batch_events = batch_events
    return batches


def _opened(
    target: PathOrFile, mode: str, opener: Callable[[str, int], int] | None = None
) -> tuple[BinaryIO, str, bool]:
    """Returns an open file, its name for errors, and whether the transfer has to close it."""
    if not isinstance(target, (str, os.PathLike)):
        name = getattr(target, "name", "the file")
        return cast("BinaryIO", target), str(name), False
    opened = open(target, mode, buffering=_FILE_BUFFER, opener=opener)  # noqa: SIM115 -- a transfer closes it.
    this_process().own(opened, _disown)
    return cast("BinaryIO", opened), os.fspath(target), True


def _disown(file: IO[Any]) -> None:
    """Keeps a forked child from flushing its copy of a file's buffer into the parent's file."""
    if not file.closed:
        with open(os.devnull, "r+b") as nowhere:
            os.dup2(nowhere.fileno(), file.fileno(), inheritable=False)


def _decompressed(file: BinaryIO, name: str) -> BinaryIO:
    """Decompresses a file if its first bytes are those of gzip."""
    head = cast("io.BufferedReader", file).peek(4)[:4]
    if head.startswith(b"\x1f\x8b"):
        return cast("BinaryIO", gzip.GzipFile(fileobj=file))
    if head == b"\x28\xb5\x2f\xfd":
        file.close()
        raise InvalidArgumentError(f"{name} is compressed with zstd; decompress it first")
    return file


async def import_events(
    stream: TransferStream,
    before_write: BeforeWrite | None,
    source: AsyncSource,
    records: str | None,
    first_offset: int | None,
    skip_erased: bool,
    batch_events: int,
    progress: ProgressChoice,
) -> Transferred:
    """Appends the events that the stream does not have yet."""
    if first_offset is not None:
        u64(first_offset, "first_offset")
    skips = operations.flag(skip_erased, "skip_erased", 1)
    reporter = Reporter(progress, "import")
    batches = _batches(source, records, batch_events)
    try:
        info = await stream.info()
        end: int = info.next_offset
        first = end if first_offset is None else first_offset
        if first > end:
            raise OffsetMismatchError(
                f"the stream ends at offset {end}, before first_offset, {first}", value=end
            )
        may_resume = int(first_offset is not None)
        options = may_resume, skips, 0, int(records is not None), int(records == "$")
        state = ImportState(first, end, 0, 0, 0, 0, info.stream_id, *options)
        if batches.rewind():
            await _check(stream, before_write, batches, state._replace(is_check=1))
        while batch := await batches.next(stream.step):
            state = await _advance(stream, before_write, state, batches.file_name, batch)
            done = state.offset - first
            reporter.report(
                Progress(done, batches.total_events, batches.bytes, batches.total_bytes)
            )
        return Transferred(Offset(first), state.offset - first, state.new_events, state.skipped)
    finally:
        reporter.close()
        batches.close()


async def _advance(
    stream: TransferStream,
    before_write: BeforeWrite | None,
    state: ImportState,
    file_name: str | None,
    batch: list[_SourceEvent],
) -> ImportState:
    """Checks or imports a batch, and returns the state after it."""
    replacements = None
    if before_write is not None:
        # A placeholder has no content; it only keeps the offset of an erased event.
        replacements = [
            event if event == _PLACEHOLDER else hooked(before_write, [event], stream.stream_id)[0]
            for event in events_of(state, file_name, batch)
        ]
    step = import_batch(stream.client, state, file_name, batch, replacements, stream.timeout_ms)
    return state.after(await stream.step(step))


async def _check(
    stream: TransferStream, before_write: BeforeWrite | None, batches: _Batches, state: ImportState
) -> None:
    """Reads a source to its end and rewinds it, so that an error in it leaves nothing behind."""
    try:
        while batch := await batches.next(stream.step):
            state = await _advance(stream, before_write, state, batches.file_name, batch)
    except Exception as error:
        # Except from a named file or with a hook, the events before an invalid one are imported.
        is_invalid = isinstance(error, (InvalidArgumentError, LimitExceededError))
        is_named = isinstance(batches, _Lines) and batches.is_owned
        if (
            is_named
            or before_write is not None
            or (isinstance(error, KimberliteError) and not is_invalid)
        ):
            raise
    batches.rewind()


def _write_all(file: BinaryIO | io.RawIOBase, data: bytes) -> None:
    """Writes all of the data, although a file without a buffer may accept only a part per call."""
    if not isinstance(file, io.RawIOBase):
        file.write(data)
        return
    rest = memoryview(data)
    while rest:
        written = file.write(rest)
        if written is None:
            raise BlockingIOError(errno.EAGAIN, "the file is full and does not block")
        rest = rest[written:]


class _Sink:
    """The file that an export writes."""

    def __init__(self, target: PathOrFile, resume: bool) -> None:
        if not isinstance(resume, bool):
            raise TypeError(f"resume must be a bool, not {type(resume).__name__}")
        named = isinstance(target, (str, os.PathLike))
        if not named and not hasattr(target, "write"):
            raise TypeError(f"target must be a file, not {type(target).__name__}")
        if resume and not named:
            raise TypeError("resume needs a file name, not an open file")
        self.bytes = 0
        self._is_done = False
        self._process = this_process()
        self.resumed = resume and os.path.exists(cast("str", target))
        self._file, self.name, self._owned = _opened(
            target, "r+b" if self.resumed else "xb", partial(os.open, mode=0o600)
        )
        self._compressed: BinaryIO | None = None
        if self._owned and self.name.endswith(".gz"):
            if resume:
                self.close()
                raise InvalidArgumentError("resume cannot continue a compressed file")
            self._compressed, self._file = self._file, cast("BinaryIO", gzip.GzipFile(
                fileobj=self._file, mode="wb"))  # fmt: skip

    def last(self) -> tuple[int, bytes]:
        """Returns the end of the last complete line, and the line."""
        return last_line(self._file, self.name)

    def first(self) -> int:
        """Returns the offset in the first line."""
        return first_offset(self._file, self.name)

    def line_count(self) -> int:
        """Returns the number of complete lines, and leaves the position at the file's end."""
        return line_count(self._file)

    def first_erased(self, erased: list[range]) -> int | None:
        """Returns the first of these offsets whose event is in the file."""
        return first_erased(self._file, erased)

    def restrict(self) -> None:
        """Withdraws other users' access to an existing file."""
        if sys.platform == "win32":
            return
        about = os.fstat(self._file.fileno())
        if stat.S_ISREG(about.st_mode) and about.st_mode & 0o077:
            try:
                os.fchmod(self._file.fileno(), about.st_mode & 0o700)
            except OSError:
                # The owner is rejected only by a file system without permissions, such as FAT.
                if about.st_uid != os.geteuid():
                    raise

    def cut(self, length: int) -> None:
        """Removes everything after a position."""
        self._file.truncate(length)
        self._file.seek(length)

    def write(self, page: Owned, count: int) -> None:
        """Writes the first events of a KmbPage."""
        for lines in lines_of(page, count):
            _write_all(self._file, lines)
            self.bytes += len(lines)

    def finish(self) -> None:
        """Flushes the file, and syncs it to disk if the export opened it."""
        self._file.flush()
        if self._compressed is not None:
            self._file.close()
            self._compressed.flush()
        if self._owned:
            os.fsync((self._compressed or self._file).fileno())
        self._is_done = True

    def close(self) -> None:
        """Closes the file; deletes a new one to which nothing was written because of an error."""
        if not self._owned:
            return
        self._file.close()
        if self._compressed is not None:
            self._compressed.close()
        if self._process.is_current and not (self._is_done or self.resumed or self.bytes):
            os.unlink(self.name)


async def export_events(
    stream: TransferStream,
    target: PathOrFile,
    first: int,
    wanted_end: int | None,
    resume: bool,
    keep_erased: bool,
    skip_expired: bool,
    page_events: int,
    progress: ProgressChoice,
) -> Transferred:
    """Writes the events that the file does not have yet."""
    u64(first, "from_offset")
    if not isinstance(keep_erased, bool):
        raise TypeError(f"keep_erased must be a bool, not {type(keep_erased).__name__}")
    operations.flag(skip_expired, "skip_expired", 1)
    if wanted_end is not None and u64(wanted_end, "to_offset") < first:
        raise InvalidArgumentError(
            f"to_offset is {wanted_end}, which is before from_offset, {first}"
        )
    reporter = Reporter(progress, "export")
    info = await stream.info()
    next_offset = info.next_offset
    end = next_offset if wanted_end is None else wanted_end
    if max(first, end) > next_offset:
        raise OffsetOutOfRangeError(
            f"the range is {first} to {end}, but the stream ends at {next_offset}",
            value=next_offset,
        )
    sink = _Sink(target, resume)
    reader: reads.Reader | None = None
    try:
        held = await _continued(stream, sink, first, end, keep_erased, skip_expired)
        # Skipped events leave gaps, so only the file shows how many it has.
        earlier = await stream.step(sink.line_count) if held and skip_expired else len(held)
        file_start = held.start if held else None
        offset = held.stop
        added = 0
        reader = stream.reader(offset, page_events, skip_expired)
        while offset < end:
            page = await stream.step(reader.next_undecoded())
            if page is None:
                break
            offsets = offsets_of(page)
            offset = min(offsets.stop, end)
            if offsets.start < offset:
                await stream.step(partial(sink.write, page, offset - offsets.start))
                added += offset - offsets.start
                file_start = offsets.start if file_start is None else file_start
            reporter.report(Progress(offset - first, end - first, sink.bytes, None))
        await stream.step(sink.finish)
        file_start = first if file_start is None else file_start
        return Transferred(Offset(file_start), earlier + added, added)
    finally:
        reporter.close()
        if reader is not None:
            reader.close()
        sink.close()


async def _is_exported(stream: TransferStream, offset: int, line: bytes) -> bool:
    """Returns whether a line is the export of an event. Of a removed one, only times remain."""
    try:
        with closing(stream.reader(offset, 1)) as reader:
            page = await stream.step(reader.next_undecoded())
    except RemovedError:
        info = await stream.info()
        return info.created_ns <= (commit_ns(line) or 0) <= info.last_timestamp_ns
    if page is None:
        return False
    [stored] = lines_of(page, 1)
    return stored == line or (is_tombstone(stored) and commit_ns(stored) == commit_ns(line))


async def _have_expired(stream: TransferStream, offsets: range) -> bool:
    """Returns whether all events at some offsets have expired."""
    with closing(stream.reader(offsets.start, 1, skip_expired=True)) as reader:
        page = await stream.step(reader.next_undecoded())
    return page is None or offsets_of(page).start >= offsets.stop


async def _continued(
    stream: TransferStream, sink: _Sink, first: int, end: int, keep_erased: bool, skip_expired: bool
) -> range:
    """Checks the file's ends, and returns the offsets from its first event through its last."""
    held = range(first, first)
    if not sink.resumed:
        return held
    length, line = await stream.step(sink.last)
    if line:
        last = offset_of(line, sink.name)
        begins = await stream.step(sink.first)
        may_begin_late = skip_expired and first < begins <= last
        is_late = may_begin_late and await _have_expired(stream, range(first, begins))
        if begins != first and not is_late:
            raise OffsetMismatchError(
                f"{sink.name} begins at offset {begins}, but the requested range begins at {first}",
                value=end,
            )
        if not (first <= last < end and await _is_exported(stream, last, line)):
            raise OffsetMismatchError(
                f"the last event of {sink.name}, offset {last}, does not match the stream's"
                f" events in the range from {first} to {end}",
                value=end,
            )
        erased = [] if keep_erased else await stream.erased()
        if erased and (found := await stream.step(partial(sink.first_erased, erased))) is not None:
            raise RemovedError(
                f"{sink.name}: the event at offset {found} has since been erased; delete the file"
                " and export again, or continue it with keep_erased=True"
            )
        held = range(begins, last + 1)
    await stream.step(sink.restrict)
    await stream.step(partial(sink.cut, length))
    sink.bytes = length
    return held


__all__ = [
    "BATCH_EVENTS",
    "AsyncSource",
    "PathOrFile",
    "Source",
    "TransferStream",
    "Transferred",
    "export_events",
    "import_events",
]

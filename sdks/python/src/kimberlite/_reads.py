"""The operations that read a stream: its state, a single page, or page by page."""

from __future__ import annotations

import ctypes
from functools import partial
from typing import TYPE_CHECKING, Any, Callable

from kimberlite._accelerator import accelerated
from kimberlite._buffers import BatchBuffer
from kimberlite._completions import Completion, Operation
from kimberlite._events import Offset, StreamId
from kimberlite._filters import Texts, packed_filter
from kimberlite._generated import DataClass, InvalidArgumentError
from kimberlite._generated_abi import READ_OPTIONS, STREAM_INFO, STREAM_LIST
from kimberlite._generated_options import BACKWARDS_INDEX, READ_DEFAULTS, Options, pack_read
from kimberlite._memory import Owned, OwnedPage, memory_of
from kimberlite._native import check, quick, string_at, u64, utf8
from kimberlite._operations import call_options, stream_fields, stream_number
from kimberlite._pages import Page, decode_page
from kimberlite._queries import last_nanosecond

if TYPE_CHECKING:
    import datetime

    from kimberlite._results import StreamInfo


def past(as_of: int | datetime.datetime | None, as_of_time_ns: int | None) -> tuple[int, int]:
    """Converts the position or time at which a read ends.

    The library takes 0 for unset, so a given 0 becomes 1, which is also before all events.
    """
    if as_of is None:
        return 0, 0 if as_of_time_ns is None else u64(as_of_time_ns, "as_of_time_ns") or 1
    if as_of_time_ns is not None:
        raise InvalidArgumentError("pass only one of as_of and as_of_time_ns")
    import datetime

    if isinstance(as_of, datetime.datetime):
        return 0, u64(max(last_nanosecond(as_of, "as_of"), 1), "as_of in nanoseconds")
    return u64(as_of, "as_of") or 1, 0


def _decode_streams(completion: Completion) -> list[StreamInfo]:
    from kimberlite._results import StreamInfo

    address, count = STREAM_LIST.unpack(string_at(completion.result, STREAM_LIST.size))
    streams: list[StreamInfo] = []
    for fields in STREAM_INFO.iter_unpack(string_at(address, count * STREAM_INFO.size)):
        stream_id, end, created_ns, last_ns, data_bytes, name, size, data_class, head = fields
        info = StreamInfo(
            StreamId(stream_id),
            string_at(name, size).decode(),
            DataClass(data_class),
            Offset(end),
            created_ns,
            last_ns,
            data_bytes,
            head,
        )
        streams.append(info)
    return streams


def _decode_stream(completion: Completion) -> StreamInfo:
    return _decode_streams(completion)[0]


def list_streams(client: int, timeout_ms: int | None) -> Operation[list[StreamInfo]]:
    """A tenant can have many streams, and their array decodes much faster than a record."""
    arguments = (call_options(timeout_ms),)
    return Operation(quick.kmb_submit_list_streams, client, arguments, _decode_streams)


def stream_info(client: int, stream: int | str, timeout_ms: int | None) -> Operation[StreamInfo]:
    call, decode = call_options(timeout_ms), _decode_stream
    if isinstance(stream, str):
        text = utf8(stream, "stream")
        return Operation(quick.kmb_submit_stream_by_name, client, (text, len(text), call), decode)
    arguments = stream_number(stream, "stream"), call
    return Operation(quick.kmb_submit_stream_info, client, arguments, decode)


class Selection:
    """Which events of a stream to read, and in which direction."""

    def __init__(
        self,
        stream_id: int | str,
        from_offset: int,
        types: Texts = ...,
        subjects: Texts = ...,
        options: Options = READ_DEFAULTS,
    ) -> None:
        self.stream_id = stream_id
        self._from_offset = from_offset
        self._wanted = packed_filter(types, subjects)
        self._keep: list[bytes] = []
        self._options = options
        self.sourced = options[BACKWARDS_INDEX] or self._wanted is not None
        """Whether the pages have origins."""

    def arguments(self, max_events: int, name: str, max_bytes: int) -> tuple[int, bytes]:
        """Returns the stream and a KmbReadOptions, which is valid as long as this object."""
        stream_id, *stream_name = stream_fields(self.stream_id, self._keep)
        start = u64(self._from_offset, "from_offset")
        flags, before, *numbers = pack_read(self._options)
        # The library would call this argument max_events in every case.
        if not u64(max_events, name):
            raise InvalidArgumentError(f"{name} is 0; it must be at least 1")
        wanted = 0 if self._wanted is None else ctypes.addressof(self._wanted)
        fields = flags, start, before, max_events, u64(max_bytes, "max_bytes"), wanted
        return stream_id, READ_OPTIONS.pack(READ_OPTIONS.size, *fields, *stream_name, *numbers)


@accelerated()
def stream_read(
    client: int,
    queue: int,
    stream: int | str,
    options: tuple[Any, ...],
    max_events: int,
    max_bytes: int,
    /,
    *rest: Any,
) -> int:
    """Calls kmb_submit_stream_read. ``options`` has all further arguments of a ``Selection``."""
    selection = Selection(stream, *options)
    arguments = selection.arguments(max_events, "max_events", max_bytes)
    return quick.kmb_submit_stream_read(client, queue, *arguments, *rest)


class Read(Operation[Page]):
    """A read of one page."""

    __slots__ = ("_sourced",)

    def __init__(
        self,
        client: int,
        stream: int | str,
        from_offset: int,
        max_events: int,
        call: bytes | None,
        types: Texts = ...,
        subjects: Texts = ...,
        options: Options = READ_DEFAULTS,
        max_bytes: int = 0,
    ) -> None:
        selection = from_offset, types, subjects, options
        self.function, self.target, self.known = stream_read, client, None
        self.arguments = stream, selection, max_events, max_bytes, call
        is_plain = types is ... and subjects is ... and options[BACKWARDS_INDEX] is False
        self._sourced = not is_plain

    def finish(self, completion: Completion) -> Page:
        if completion.error:
            return super().finish(completion)
        page = decode_page(completion.result, self._sourced, completion.retain_page)
        completion.free()
        return page


def _take_page(completion: Completion) -> Owned | None:
    return completion.take(OwnedPage()) if completion.result else None


class Reader:
    """Reads a stream page by page; closed when it is collected."""

    _handle = ctypes.c_void_p()

    def __init__(
        self,
        client: int,
        selection: Selection,
        page_events: int,
        max_bytes: int,
        timeout_ms: int | None,
    ) -> None:
        """Creates the reader, without sending a request yet."""
        self._handle, detail = ctypes.c_void_p(), ctypes.c_void_p()
        self._selection = selection
        arguments = selection.arguments(page_events, "page_events", max_bytes)
        outputs = ctypes.byref(self._handle), ctypes.byref(detail)
        check(quick.kmb_reader_open(client, *arguments, call_options(timeout_ms), *outputs), detail)

    def next(self) -> Operation[Page | None]:
        """Reads the next page; None at the end."""
        return Operation(quick.kmb_submit_reader_next, self._handle, (), self._decode)

    def next_undecoded(self) -> Operation[Owned | None]:
        """Like ``next``, but returns the KmbPage, which another function of the library takes."""
        return Operation(quick.kmb_submit_reader_next, self._handle, (), _take_page)

    def _decode(self, completion: Completion) -> Page | None:
        if not completion.result:
            return None
        return decode_page(completion.result, self._selection.sourced, completion.retain_page)

    @property
    def handle(self) -> int | None:
        """The library's handle."""
        return self._handle.value

    def release(self) -> None:
        """Gives up the handle, which the caller has to close."""
        self._handle.value = None

    def close(self, _close: Any = quick.kmb_reader_close) -> None:
        """Closes the reader; calling it again does nothing."""
        if self._handle:
            _close(self._handle, None)

    __del__ = close


class PageBuffer(BatchBuffer):
    """The buffer of an iteration over a stream, which opens its reader on the first request."""

    def __init__(self, open_reader: Callable[[], Reader], selection: Selection) -> None:
        def decode(page: Owned) -> Page:
            return decode_page(page.value, selection.sourced, partial(memory_of, page))

        super().__init__("reader", OwnedPage, decode)
        self.stream_id = selection.stream_id
        self._open = open_reader
        self._reader: Reader | None = None

    def request(self) -> Operation[Any]:
        self._reader = self._reader or self._open()
        return self._reader.next()

    def close(self) -> None:
        super().close()
        if self._reader is not None:
            self._reader.close()

"""The operations that read a stream: a single page, or page by page."""

from __future__ import annotations

import ctypes
from functools import partial
from typing import Any, Callable

from kimberlite._abi import READ_BACKWARDS, READ_BEFORE_OFFSET, READ_OPTIONS, READ_SKIP_EXPIRED
from kimberlite._buffers import BatchBuffer
from kimberlite._completions import Completion, Operation
from kimberlite._filters import Filter
from kimberlite._generated import InvalidArgumentError
from kimberlite._memory import OwnedPage
from kimberlite._native import check, quick, u64
from kimberlite._operations import call_options, flag
from kimberlite._pages import Page, decode_page


class Selection:
    """Which events of a stream to read, and in which direction."""

    def __init__(
        self,
        stream_id: int,
        from_offset: int,
        wanted: Filter = None,
        backwards: bool = False,
        before_offset: int | None = None,
        skip_expired: bool = False,
    ) -> None:
        self.stream_id = stream_id
        self._from_offset = from_offset
        self._wanted = wanted
        self._backwards = backwards
        self._before_offset = before_offset
        self._skip_expired = skip_expired
        self.sourced = backwards or wanted is not None
        """Whether the pages have origins."""

    def arguments(self, max_events: int, name: str, max_bytes: int) -> tuple[int, bytes]:
        """Returns the stream and a KmbReadOptions, which is valid as long as this object."""
        stream_id, start = u64(self.stream_id, "stream_id"), u64(self._from_offset, "from_offset")
        flags, before = flag(self._backwards, "backwards", READ_BACKWARDS), 0
        flags |= flag(self._skip_expired, "skip_expired", READ_SKIP_EXPIRED)
        if self._before_offset is not None:
            flags |= READ_BEFORE_OFFSET
            before = u64(self._before_offset, "before_offset")
        # The library would call this argument max_events in every case.
        if not u64(max_events, name):
            raise InvalidArgumentError(f"{name} is 0; ask for at least 1 event")
        wanted = 0 if self._wanted is None else ctypes.addressof(self._wanted)
        fields = flags, start, before, max_events, u64(max_bytes, "max_bytes"), wanted
        return stream_id, READ_OPTIONS.pack(READ_OPTIONS.size, *fields)

    def decode(self, completion: Completion) -> Page:
        """Takes the page of a completion."""
        return decode_page(completion.take(OwnedPage()), sourced=self.sourced)


def read(
    client: int, selection: Selection, max_events: int, max_bytes: int, call: bytes | None
) -> Operation[Page]:
    arguments = *selection.arguments(max_events, "max_events", max_bytes), call
    return Operation(quick.kmb_submit_stream_read, client, arguments, selection.decode)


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

    def _decode(self, completion: Completion) -> Page | None:
        return self._selection.decode(completion) if completion.result else None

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
        super().__init__("reader", OwnedPage, partial(decode_page, sourced=selection.sourced))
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

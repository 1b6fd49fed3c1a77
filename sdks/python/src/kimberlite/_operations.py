"""Every operation: what it submits to the library, and how its completion becomes a value.

The synchronous and the asyncio client run the same operations; they differ only in how they wait.
Queries, transactions and followers have modules of their own.
"""

from __future__ import annotations

import ctypes
import os
import struct
import sys
from array import array
from collections import deque
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Callable, Final, TypeVar, cast

from kimberlite._abi import (
    ANY_OFFSET,
    ATTRIBUTES,
    CALL_OPTIONS,
    CALL_STALE,
    FOREVER,
    NO_OFFSET,
    PAGE,
    STREAM_INFO,
    STREAM_LIST,
    TENANT_LIST,
    VERIFICATION,
)
from kimberlite._attributes import BITS, Appendable, AttributeColumns, NewEvent, values_of
from kimberlite._completions import Completion, Operation, adopted
from kimberlite._filters import Filter
from kimberlite._generated import (
    OPTION_DEFAULTS,
    DataClass,
    InvalidArgumentError,
    InvalidDataClassError,
    LimitExceededError,
)
from kimberlite._native import check, error_from_detail, quick, string_at, u64, utf8, waiting
from kimberlite._origins import origins_of
from kimberlite.types import (
    AppendKey,
    AppendResult,
    Offset,
    Page,
    Position,
    StreamId,
    StreamInfo,
    Verification,
)

T = TypeVar("T")

_U8_MAX: Final = 255
# Above this many bytes, copying costs more than avoiding its effects: letting other threads run
# while the library copies an append's events, or using a page's bytes in place.
_LARGE_BYTES: Final = 65536

# What can be iterated over, but is not a batch.
_SINGLE: Final = (bytes, bytearray, memoryview, str, NewEvent)


def call_options(
    timeout_ms: int | None, min_position: int = 0, stale: bool = False
) -> bytes | None:
    """Packs the options of one call; None if all have their defaults."""
    if timeout_ms is None and stale is False and type(min_position) is int and min_position == 0:
        return None
    if not isinstance(stale, bool):
        raise TypeError(f"stale must be a bool, not {type(stale).__name__}")
    if timeout_ms is not None and u64(timeout_ms, "timeout_ms") == 0:
        raise InvalidArgumentError(
            "timeout_ms is 0; it must be at least 1, or None for the default"
        )
    flags = CALL_STALE if stale else 0
    return CALL_OPTIONS.pack(timeout_ms or 0, u64(min_position, "min_position"), flags, 0, 0)


def nothing(_completion: Completion) -> None:
    """Decodes a completion that has no value."""


# Streams and tenants.


def create_stream(
    client: int, name: str, data_class: int, timeout_ms: int | None
) -> Operation[StreamId]:
    text = utf8(name, "name")
    if not isinstance(data_class, int) or isinstance(data_class, bool):
        raise TypeError(f"data_class must be a DataClass, not {type(data_class).__name__}")
    if not 0 <= data_class <= _U8_MAX:
        known = ", ".join(f"{value.name} ({value.value})" for value in DataClass)
        raise InvalidDataClassError(f"data_class is {data_class}; use {known}")
    arguments = text, len(text), data_class, call_options(timeout_ms)
    return Operation(
        quick.kmb_submit_create_stream, client, arguments, lambda done: StreamId(done.value0)
    )


def _decode_streams(completion: Completion) -> list[StreamInfo]:
    address, count = STREAM_LIST.unpack(string_at(completion.result, STREAM_LIST.size))
    raw = string_at(address, count * STREAM_INFO.size)
    return [_stream_info(*row) for row in STREAM_INFO.iter_unpack(raw)]


def _stream_info(
    stream_id: int,
    next_offset: int,
    created_ns: int,
    last_timestamp_ns: int,
    data_bytes: int,
    name: int,
    name_len: int,
    data_class: int,
    head: bytes,
) -> StreamInfo:
    return StreamInfo(
        StreamId(stream_id),
        string_at(name, name_len).decode(),
        DataClass(data_class),
        Offset(next_offset),
        created_ns,
        last_timestamp_ns,
        data_bytes,
        head,
    )


def list_streams(client: int, timeout_ms: int | None) -> Operation[list[StreamInfo]]:
    return Operation(
        quick.kmb_submit_list_streams, client, (call_options(timeout_ms),), _decode_streams
    )


def stream_info(client: int, stream: int | str, timeout_ms: int | None) -> Operation[StreamInfo]:
    def decode(completion: Completion) -> StreamInfo:
        return _decode_streams(completion)[0]

    call = call_options(timeout_ms)
    if isinstance(stream, str):
        text = utf8(stream, "stream")
        return Operation(quick.kmb_submit_stream_by_name, client, (text, len(text), call), decode)
    return Operation(quick.kmb_submit_stream_info, client, (u64(stream, "stream"), call), decode)


def create_tenant(client: int, tenant_id: int, timeout_ms: int | None) -> Operation[bool]:
    arguments = u64(tenant_id, "tenant_id"), call_options(timeout_ms)
    return Operation(
        quick.kmb_submit_create_tenant, client, arguments, lambda done: bool(done.value0)
    )


def delete_tenant(client: int, tenant_id: int, timeout_ms: int | None) -> Operation[None]:
    arguments = u64(tenant_id, "tenant_id"), call_options(timeout_ms)
    return Operation(quick.kmb_submit_delete_tenant, client, arguments, nothing)


def _decode_tenants(completion: Completion) -> list[int]:
    address, count = TENANT_LIST.unpack(string_at(completion.result, TENANT_LIST.size))
    return array("Q", string_at(address, count * 8)).tolist()


def list_tenants(client: int, timeout_ms: int | None) -> Operation[list[int]]:
    return Operation(
        quick.kmb_submit_list_tenants, client, (call_options(timeout_ms),), _decode_tenants
    )


# Appending.


def listed(events: Iterable[Appendable], name: str) -> Sequence[Appendable]:
    """Returns a batch as a list, and refuses a single event."""
    if isinstance(events, _SINGLE) or not isinstance(events, Iterable):
        raise TypeError(f"{name} must be a list of bytes or NewEvent, not {type(events).__name__}")
    return list(events)


def packed(events: Iterable[Appendable]) -> tuple[bytes, bytes, int, int]:
    """Returns a batch as the library takes it: data, lens, count and the set of attributes."""
    if not isinstance(events, (list, tuple)):
        events = listed(events, "events")
    try:
        data, lens, count = _joined(events)
    except TypeError:
        # Plain events are tried first, so that they need no loop in Python.
        if not any(isinstance(event, NewEvent) for event in events):
            raise
    else:
        return data, lens, count, 0
    # This is a copy, so that the columns have one length even if another thread changes the list.
    return _packed_with_attributes(tuple(events))


def _packed_with_attributes(events: tuple[Appendable, ...]) -> tuple[bytes, bytes, int, int]:
    values = [event.data if isinstance(event, NewEvent) else event for event in events]
    attributes = 0
    for bit, column in zip(BITS, zip(*map(values_of, events))):
        if any(column):
            attributes |= bit
            values += column
    data, lens, _ = _joined(values)
    return data, lens, len(events), attributes


def _joined(events: Sequence[Any]) -> tuple[bytes, bytes, int]:
    """Returns events as one block of bytes, the length of each as 32 bits, and their count."""
    try:
        data = b"".join(events)
        lens = list(map(len, events))
        if sum(lens) != len(data):
            # A memoryview's len() counts elements, which are not always bytes.
            lens = [memoryview(event).nbytes for event in events]
    except (TypeError, BufferError):
        raise _unfit(events) from None
    try:
        # This takes a third less time than an array.
        return data, struct.pack(f"={len(lens)}I", *lens), len(lens)
    except struct.error:
        raise LimitExceededError("events contains an event of 4 GiB or more") from None


def _unfit(batch: Sequence[Any]) -> TypeError:
    """Returns the error for a batch in which at least one event has the wrong type."""
    for index, event in enumerate(batch):
        try:
            view = memoryview(event)
        except TypeError:
            kind = type(event).__name__
            return TypeError(
                f"events[{index}] must be bytes, bytearray, memoryview or NewEvent, not {kind}"
            )
        if not view.c_contiguous or view.ndim == 0:
            return TypeError(
                f"events[{index}] is not contiguous in memory; convert it with bytes(…)"
            )
    return TypeError("events changed while they were being appended")


def append_key(key: AppendKey) -> AppendKey:
    """Checks a key, because an invalid one must never lead to a second append."""
    if not isinstance(key, AppendKey):
        raise TypeError(
            "key must be an AppendKey, such as the append_key of an error,"
            f" not {type(key).__name__}"
        )
    return AppendKey(u64(key.producer_id, "key.producer_id"), u64(key.sequence, "key.sequence"))


def expected(offset: int | None, name: str) -> int:
    """Returns an expected offset as the library takes it."""
    if offset is None:
        return ANY_OFFSET
    if u64(offset, name) == ANY_OFFSET:
        raise InvalidArgumentError(f"{name} is 2**64 - 1, but no stream is that long")
    return offset


def library_for(data: bytes) -> Any:
    """Returns the library that lets other threads run only while it copies much data."""
    return waiting if len(data) > _LARGE_BYTES else quick


def append(
    client: int,
    stream_id: int,
    events: Iterable[Appendable],
    expected_offset: int | None,
    timeout_ms: int | None,
    key: AppendKey | None = None,
) -> Operation[AppendResult]:
    data, lens, count, attributes = packed(events)
    u64(stream_id, "stream_id")
    offset = expected(expected_offset, "expected_offset")
    library = library_for(data)
    call = call_options(timeout_ms)
    arguments = stream_id, offset, data, len(data), lens, count, attributes, call

    def decode(completion: Completion) -> AppendResult:
        return AppendResult(
            Offset(completion.value0), count, completion.value2, Position(completion.value1)
        )

    if key is None:
        return Operation(library.kmb_submit_append_events, client, arguments, decode)
    return Operation(library.kmb_submit_append_events_with_key, client, (*key, *arguments), decode)


def open_producer(client: int, timeout_ms: int | None) -> Operation[int]:
    return Operation(
        quick.kmb_submit_open_producer,
        client,
        (call_options(timeout_ms),),
        lambda done: done.value0,
    )


# Reading.


# Larger than any memory. Pages are slices of it, so that ctypes does not need a new type for each
# size: creating one takes longer than everything else about a page.
_WINDOW_BYTES: Final = sys.maxsize // 2


class _PageWindow(ctypes.c_ubyte * _WINDOW_BYTES):  # type: ignore[misc]
    """The memory from the first byte of a page on; frees the page once nothing refers to it."""

    page = 0

    def __del__(self, _free: Any = quick.kmb_page_free) -> None:
        _free(self.page)


_AttributesOut: Any = ctypes.c_char * ATTRIBUTES.size


def _attribute_columns(page: int, count: int) -> AttributeColumns | None:
    """Copies the attributes of a page's events; None if no event has any."""
    out = _AttributesOut()
    if code := quick.kmb_page_attributes(page, out, None):
        raise error_from_detail(code, None)
    attributes, columns, data, data_len, ends = ATTRIBUTES.unpack(out)
    if not attributes:
        return None
    copies = string_at(data, data_len), string_at(ends, columns * count * 4)
    return AttributeColumns(attributes, count, *copies)


def _decode_page(completion: Completion, *, copy: bool = False, filtered: bool = False) -> Page:
    """Returns a page: a large one in place, a small one as a copy, which is faster."""
    fields = PAGE.unpack(string_at(completion.result, PAGE.size))
    (count, first, data, data_len, _, lens_at, timestamps_at, go_on, end_offset, position) = fields
    attributes = _attribute_columns(completion.result, count)
    origins = origins_of(completion.result, go_on) if filtered else None
    base = min(data, lens_at, timestamps_at)
    if (
        copy
        or data_len < _LARGE_BYTES
        or max(data, lens_at, timestamps_at) - base > _WINDOW_BYTES // 2
    ):
        payload: bytes | memoryview = string_at(data, data_len)
        lens = memoryview(string_at(lens_at, count * 4))
        timestamps = memoryview(string_at(timestamps_at, count * 8))
    else:
        window: Any = _PageWindow.from_address(base)
        # The completion gives up the page first: an interrupt between these lines may leak a page,
        # but can never free one twice.
        address, completion.result = completion.result, 0
        window.page = address
        memory = memoryview(window).cast("B").toreadonly()
        payload = memory[data - base :][:data_len]
        lens = memory[lens_at - base :][: count * 4]
        timestamps = memory[timestamps_at - base :][: count * 8]
    columns = payload, lens.cast("I"), timestamps.cast("Q")
    return Page(first, *columns, end_offset, position, attributes, origins)


def copied_page(address: int) -> Page:
    """Returns a copy of one of the library's pages, which the caller still has to free."""
    return _decode_page(Completion(result=address), copy=True)


def _decode_optional_page(filtered: bool, completion: Completion) -> Page | None:
    return _decode_page(completion, filtered=filtered) if completion.result else None


def read(
    client: int,
    stream_id: int,
    from_offset: int,
    max_events: int,
    max_bytes: int,
    timeout_ms: int | None,
    min_position: int = 0,
    stale: bool = False,
    wanted: Filter = None,
) -> Operation[Page]:
    start = u64(stream_id, "stream_id"), u64(from_offset, "from_offset")
    bounds = (
        u64(max_events, "max_events"),
        u64(max_bytes, "max_bytes"),
        call_options(timeout_ms, min_position, stale),
    )
    if wanted is None:
        return Operation(quick.kmb_submit_read_page, client, start + bounds, _decode_page)
    decode = partial(_decode_page, filtered=True)
    return Operation(quick.kmb_submit_read_filtered, client, (*start, wanted, *bounds), decode)


class Reader:
    """Reads a stream page by page; closed when it is collected."""

    def __init__(
        self,
        client: int,
        stream_id: int,
        from_offset: int,
        page_events: int,
        timeout_ms: int | None,
        wanted: Filter = None,
    ) -> None:
        """Creates the reader, without sending a request yet."""
        self._handle = ctypes.c_void_p()
        detail = ctypes.c_void_p()
        self._decode = partial(_decode_optional_page, wanted is not None)
        start = client, u64(stream_id, "stream_id"), u64(from_offset, "from_offset")
        rest = (
            u64(page_events, "page_events"),
            call_options(timeout_ms),
            ctypes.byref(self._handle),
            ctypes.byref(detail),
        )
        if wanted is None:
            code = quick.kmb_reader_new(*(start + rest))
        else:
            code = quick.kmb_reader_new_filtered(*(*start, wanted, *rest))
        check(code, detail)

    def next(self) -> Operation[Page | None]:
        """Reads the next page; None at the end."""
        return Operation(quick.kmb_submit_reader_next, self._handle, (), self._decode, keep=self)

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


def subscribe(
    client: int,
    stream_id: int,
    from_offset: int,
    wanted: Filter,
    timeout_ms: int | None,
    adopt: Callable[[int], T],
) -> Operation[T]:
    start = u64(stream_id, "stream_id"), u64(from_offset, "from_offset")
    call, decode = call_options(timeout_ms), partial(adopted, adopt)
    if wanted is None:
        return Operation(quick.kmb_submit_subscribe, client, (*start, call), decode)
    return Operation(quick.kmb_submit_subscribe_filtered, client, (*start, wanted, call), decode)


def subscription_next(
    subscription: int, timeout_ms: int | None, arrived: deque[Page], filtered: bool
) -> Operation[Page | None]:
    limit = FOREVER if timeout_ms is None else u64(timeout_ms, "timeout_ms")
    # A subscription's page is always copied and freed, so that more can arrive.
    page_of = partial(_decode_page, copy=True, filtered=filtered)
    return next_item(quick.kmb_submit_subscription_next, subscription, (limit,), page_of, arrived)


def next_item(
    function: Callable[..., int],
    source: int,
    arguments: tuple[object, ...],
    read: Callable[[Completion], T],
    arrived: deque[T],
) -> Operation[T | None]:
    """Returns the next item through ``arrived``, which may hold one from an interrupted call."""

    def save(completion: Completion) -> None:
        if completion.result:
            arrived.append(read(completion))

    def decode(completion: Completion) -> T | None:
        save(completion)
        return popped(arrived)

    return Operation(function, source, arguments, decode, unwanted=save)


def popped(items: deque[T]) -> T | None:
    """Removes and returns the first item, or None if there is none."""
    try:
        return items.popleft()
    except IndexError:
        return None


# Verification.


def _decode_verification(completion: Completion) -> Verification:
    raw = string_at(completion.result, VERIFICATION.size)
    count, bad, position, valid, head = VERIFICATION.unpack(raw)
    first_bad = None if bad == NO_OFFSET else Offset(bad)
    return Verification(bool(valid), count, first_bad, head, Position(position))


def verify(client: int, stream_id: int, timeout_ms: int | None) -> Operation[Verification]:
    arguments = u64(stream_id, "stream_id"), call_options(timeout_ms)
    return Operation(quick.kmb_submit_verify, client, arguments, _decode_verification)


def verify_locally(client: int, stream_id: int, timeout_ms: int | None) -> Operation[Verification]:
    arguments = u64(stream_id, "stream_id"), call_options(timeout_ms)
    return Operation(quick.kmb_submit_verify_locally, client, arguments, _decode_verification)


# Connecting and closing.


class Options:
    """The options with which a client connects; freed when they are collected."""

    def __init__(
        self,
        addresses: Sequence[str],
        tenant_id: int,
        auth_token: str | None,
        options: dict[str, Any],
    ) -> None:
        """Checks every option, except for what only connecting can reveal."""
        self.handle = ctypes.c_void_p()
        self._detail = ctypes.c_void_p()
        self._out = ctypes.byref(self._detail)
        if isinstance(addresses, str) or not isinstance(addresses, Sequence):
            raise TypeError("addresses must be a list of str")
        self._check(quick.kmb_options_new(ctypes.byref(self.handle), self._out))
        for index, address in enumerate(addresses):
            text = utf8(address, f"addresses[{index}]")
            self._check(quick.kmb_options_add_address(self.handle, text, len(text), self._out))
        tenant = u64(tenant_id, "tenant_id")
        self._check(quick.kmb_options_set_tenant(self.handle, tenant, self._out))
        if auth_token is not None:
            text = utf8(auth_token, "auth_token")
            self._check(quick.kmb_options_set_auth_token(self.handle, text, len(text), self._out))
        for name, value in {"client_name": "kimberlite-python", **options}.items():
            self._set(name, value)

    def _check(self, code: int) -> None:
        check(code, self._detail)

    def _set(self, name: str, value: Any) -> None:
        key = name.encode()
        if isinstance(value, str) and isinstance(OPTION_DEFAULTS.get(name), int):
            raise TypeError(f"{name} must be an int, not str")
        if isinstance(value, (str, os.PathLike)):
            text = utf8(os.fspath(cast("str | os.PathLike[str]", value)), name)
            code = quick.kmb_options_set_string(
                self.handle, key, len(key), text, len(text), self._out
            )
        else:
            number = u64(value, name)
            code = quick.kmb_options_set_u64(self.handle, key, len(key), number, self._out)
        self._check(code)

    def __del__(self, _free: Any = quick.kmb_options_free) -> None:
        _free(self.handle)


def connect(options: Options, adopt: Callable[[int], T]) -> Operation[T]:
    decode = partial(adopted, adopt)
    return Operation(quick.kmb_submit_connect, options.handle, (), decode, keep=options)


def close(client: int, timeout_ms: int) -> Operation[None]:
    return Operation(quick.kmb_submit_close, client, (u64(timeout_ms, "timeout_ms"),), nothing)

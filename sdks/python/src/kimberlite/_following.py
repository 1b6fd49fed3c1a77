"""The operations of subscriptions, followers and named readers."""

from __future__ import annotations

import ctypes
from contextlib import suppress
from functools import partial
from typing import Any, Callable, Literal, TypeVar

from kimberlite._accelerator import accelerated
from kimberlite._completions import Operation, adopted
from kimberlite._error_base import KimberliteError
from kimberlite._events import Event, Place
from kimberlite._filters import Filter
from kimberlite._generated import HandlerOutcome, InvalidArgumentError
from kimberlite._generated_abi import (
    FROM_NOW,
    HANDLER_STOPPED,
    PLACE,
    SUBSCRIBE_ALL_STREAMS,
    SUBSCRIBE_OPTIONS,
)
from kimberlite._generated_options import Options, pack_subscribe
from kimberlite._native import check, quick, u64, utf8
from kimberlite._operations import address_of, call_options, nothing, stream_fields

T = TypeVar("T")

_PlaceOut: Any = ctypes.c_char * PLACE.size


def _start_position(start: object, choices: str) -> int:
    if isinstance(start, str) and start == "now":
        return FROM_NOW
    if not isinstance(start, int):
        raise TypeError(f'start must be {choices} or "now", not {type(start).__name__}')
    if u64(start, "start") == FROM_NOW:
        raise InvalidArgumentError('start is 2**64 - 1, which is not a position; use "now"')
    return start


def _packed_place(place: Place, name: str) -> bytes:
    return PLACE.pack(*(u64(value, f"{name}.{field}") for field, value in place._asdict().items()))


def _open(
    client: int,
    start: tuple[int | str, int] | bytes,
    name: bytes | None,
    wanted: Filter,
    packed_options: tuple[int, ...],
    timeout_ms: int | None,
    adopt: Callable[[int], T],
) -> Operation[T]:
    """Opens a subscription at a stream and offset, or to all streams at a packed place."""
    keep: list[bytes] = []
    flags, *numbers = packed_options
    stream_id, *stream_name = stream_fields(0 if isinstance(start, bytes) else start[0], keep)
    if isinstance(start, bytes):
        source = flags | SUBSCRIBE_ALL_STREAMS, 0, 0, address_of(start, keep)
    else:
        source = flags, stream_id, start[1], 0
    filter_at = 0 if wanted is None else ctypes.addressof(wanted)
    named = (0, 0) if name is None else (address_of(name, keep), len(name))
    packed = SUBSCRIBE_OPTIONS.pack(
        SUBSCRIBE_OPTIONS.size, *source, filter_at, *named, *stream_name, *numbers
    )
    arguments, decode = (packed, call_options(timeout_ms)), partial(adopted, adopt)
    return Operation(quick.kmb_submit_subscription_open, client, arguments, decode, (keep, wanted))


def subscribe(
    client: int,
    stream_id: int | str,
    from_offset: int,
    wanted: Filter,
    options: Options,
    timeout_ms: int | None,
    adopt: Callable[[int], T],
) -> Operation[T]:
    start = stream_id, u64(from_offset, "from_offset")
    return _open(client, start, None, wanted, pack_subscribe(options), timeout_ms, adopt)


def follow(
    client: int,
    start: int | Place | Literal["now"],
    wanted: Filter,
    options: Options,
    timeout_ms: int | None,
    adopt: Callable[[int], T],
) -> Operation[T]:
    if isinstance(start, Place):
        place = _packed_place(start, "start")
    else:
        place = PLACE.pack(_start_position(start, "a position, a Place"), 0, 0)
    return _open(client, place, None, wanted, pack_subscribe(options), timeout_ms, adopt)


def open_reader(
    client: int,
    name: str,
    start: int | Literal["now"],
    wanted: Filter,
    options: Options,
    timeout_ms: int | None,
    adopt: Callable[[int], T],
) -> Operation[T]:
    text, position = utf8(name, "name"), _start_position(start, "a position")
    return _open(
        client, PLACE.pack(position, 0, 0), text, wanted, pack_subscribe(options), timeout_ms, adopt
    )


def join(
    client: int,
    group: str,
    wanted: Filter,
    packed: tuple[int, ...],
    timeout_ms: int | None,
    adopt: Callable[[int], T],
) -> Operation[T]:
    name = utf8(group, "group")
    return _open(client, PLACE.pack(0, 0, 0), name, wanted, packed, timeout_ms, adopt)


def settle(worker: int, outcome: int, error_type: str = "") -> None:
    """Reports the outcome of a worker's page."""
    name, detail = error_type.encode(), ctypes.c_void_p()
    code = quick.kmb_subscription_settle_with(
        worker, outcome, name, len(name), ctypes.byref(detail)
    )
    check(code, detail)


@accelerated()
def settle_handled(worker: int, /) -> None:
    """Reports a success."""
    settle(worker, HandlerOutcome.HANDLED)


@accelerated()
def next_in_page(worker: int, /) -> int:
    """Returns the index of a worker's next event in its last page, or 0 if it needs a new page."""
    index, detail = ctypes.c_size_t(), ctypes.c_void_p()
    code = quick.kmb_subscription_next_in_page(worker, ctypes.byref(index), ctypes.byref(detail))
    check(code, detail)
    return index.value


def report_stop(worker: int) -> None:
    """Keeps an unsettled event from counting as an attempt. A closed worker needs no report."""
    with suppress(KimberliteError):
        settle(worker, HANDLER_STOPPED)


def leave(worker: int) -> Operation[None]:
    return Operation(quick.kmb_submit_subscription_leave, worker, (call_options(None),), nothing)


def wait(subscription: int, ticket: int, timeout_ms: int) -> Operation[None]:
    """Waits until a poll has news. It consumes nothing, so it can be cancelled at any time."""
    arguments = ticket, timeout_ms
    return Operation(quick.kmb_submit_subscription_wait, subscription, arguments, nothing)


def commit(reader: int, handled: Event | Place, timeout_ms: int | None) -> Operation[None]:
    place = handled.next_place if isinstance(handled, Event) else handled
    if not isinstance(place, Place):
        raise TypeError(
            f"handled must be an event of a reader or a Place, not {type(handled).__name__}"
        )
    arguments = _packed_place(place, "handled"), call_options(timeout_ms)
    return Operation(quick.kmb_submit_named_reader_commit, reader, arguments, nothing)


def place_of(subscription: int) -> Place | None:
    """Returns the place after the pages that the library has given; None once it is closed."""
    out = _PlaceOut()
    if quick.kmb_subscription_place(subscription, out, None):
        return None
    return Place._make(PLACE.unpack(out))

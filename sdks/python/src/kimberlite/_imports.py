"""Passes the batches of an import to the library, which applies the rules of the CLI's import."""

from __future__ import annotations

from collections.abc import Sequence
from ctypes import c_size_t, c_uint32, c_uint64, c_void_p
from functools import cache
from typing import Any, Callable, Final, NamedTuple, cast

from kimberlite._accelerator import private_function
from kimberlite._attributes import Appendable, NewEvent
from kimberlite._batches import Packed, packed
from kimberlite._cloud_events import page_from
from kimberlite._operations import call_options
from kimberlite._records import AdminOperation, Reader, copy_record


class ImportState(NamedTuple):
    """An import between two batches. The library's ``python/imports.rs`` describes the fields."""

    offset: int
    end: int
    new_events: int
    skipped: int
    first_line: int
    number: int
    stream_id: int
    may_resume: int
    skips_erased: int
    is_check: int
    has_records: int
    is_whole: int

    def after(self, result: Reader) -> ImportState:
        """Returns the state after the batch that had this result."""
        fields = [*(result.number() for _ in range(6)), *self[6:]]
        return ImportState(*fields)


_ARRAY: Final[tuple[Any, ...]] = c_void_p, c_size_t
_EVENTS: Final[tuple[Any, ...]] = *_ARRAY, *_ARRAY, c_uint32
_SOURCE: Final[tuple[Any, ...]] = c_void_p, *_ARRAY, *_EVENTS


@cache
def _submit() -> Callable[..., int]:
    inputs = c_void_p, c_void_p, *_SOURCE, *_EVENTS, c_void_p, c_uint64
    function = private_function("submit_import", c_uint32, *inputs, c_void_p, c_void_p)
    return cast("Callable[..., int]", function)


@cache
def _parse() -> Callable[..., int]:
    function = private_function("import_events", c_uint32, *_SOURCE, c_void_p, c_void_p)
    return cast("Callable[..., int]", function)


def _event_arguments(events: Packed) -> tuple[object, ...]:
    data, lens, count, attributes = events
    return data, len(data), lens, count, attributes


def _source_arguments(
    state: ImportState, file_name: str | None, batch: Sequence[Appendable]
) -> tuple[object, ...]:
    name = (file_name or "").encode(errors="replace")
    events = (
        packed(batch) if file_name is None else (b"".join(cast("list[bytes]", batch)), b"", 0, 0)
    )
    return (c_uint64 * len(state))(*state), name, len(name), *_event_arguments(events)


def events_of(
    state: ImportState, file_name: str | None, batch: Sequence[Appendable]
) -> list[NewEvent]:
    """Returns the events that ``import_batch`` finds in a batch, up to the first invalid one."""
    page = page_from(_parse(), *_source_arguments(state, file_name, batch))
    return [event.to_new_event() for event in page]


def import_batch(
    client: int,
    state: ImportState,
    file_name: str | None,
    batch: Sequence[Appendable],
    replacements: list[NewEvent] | None,
    timeout_ms: int | None,
) -> AdminOperation:
    """Returns the operation for some lines of a file or, without a file, for some events.

    ``replacements`` are stored in place of the results of ``events_of``. The library still needs
    the originals, to recognize events that were erased.
    """
    replaced = _event_arguments(packed(replacements or ()))
    arguments = *_source_arguments(state, file_name, batch), *replaced, call_options(timeout_ms)
    operation = AdminOperation(_submit(), client, arguments, lambda done: copy_record(done.result))
    operation.name = "check_import" if state.is_check else "append"
    operation.stream = state.stream_id
    return operation

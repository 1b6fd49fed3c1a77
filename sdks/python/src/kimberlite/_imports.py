"""Passes the batches of an import to the library, which applies the rules of the CLI's import."""

from __future__ import annotations

from collections.abc import Sequence
from ctypes import c_size_t, c_uint32, c_uint64, c_void_p
from functools import cache
from typing import Callable, NamedTuple, cast

from kimberlite._accelerator import private_function
from kimberlite._attributes import Appendable
from kimberlite._batches import packed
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

    def after(self, result: Reader) -> ImportState:
        """Returns the state after the batch that had this result."""
        fields = [*(result.number() for _ in range(6)), *self[6:]]
        return ImportState(*fields)


@cache
def _submit() -> Callable[..., int]:
    array = c_void_p, c_size_t
    inputs = c_void_p, c_void_p, c_void_p, *array, *array, *array, c_uint32, c_void_p
    function = private_function("submit_import", c_uint32, *inputs, c_uint64, c_void_p, c_void_p)
    return cast("Callable[..., int]", function)


def import_batch(
    client: int,
    state: ImportState,
    file_name: str | None,
    batch: Sequence[Appendable],
    timeout_ms: int | None,
) -> AdminOperation:
    """Returns the operation for some lines of a file or, without a file, for some events."""
    name = (file_name or "").encode(errors="replace")
    data, lens, count, attributes = (
        packed(batch) if file_name is None else (b"".join(cast("list[bytes]", batch)), b"", 0, 0)
    )
    events = data, len(data), lens, count, attributes
    arguments = (c_uint64 * len(state))(*state), name, len(name), *events, call_options(timeout_ms)
    operation = AdminOperation(_submit(), client, arguments, lambda done: copy_record(done.result))
    operation.name = "check_import" if state.is_check else "append"
    operation.stream = state.stream_id
    return operation

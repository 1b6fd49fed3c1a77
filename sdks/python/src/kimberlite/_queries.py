"""Queries: passes statements to the library, and converts rows to Python values."""

from __future__ import annotations

import ctypes
from functools import partial
from typing import TYPE_CHECKING, Any, Callable, Final, TypeVar

from kimberlite._arrow import capsule, schema_address
from kimberlite._buffers import BatchBuffer
from kimberlite._completions import Completion, Operation, adopted
from kimberlite._events import Position
from kimberlite._generated import AtKind, InvalidArgumentError
from kimberlite._generated_abi import (
    QUERY_PARAM_BYTES,
)
from kimberlite._memory import OwnedResult
from kimberlite._native import check, quick, u64, utf8
from kimberlite._operations import call_options, nothing
from kimberlite._params import packed_params
from kimberlite._rows import QueryResult, RowBatch, Schema

if TYPE_CHECKING:
    import datetime

    from kimberlite.types import Params

T = TypeVar("T")

_NOW: Final = int(AtKind.NOW), 0


def as_of(
    position: int | None, timestamp: datetime.datetime | None, timestamp_ns: int | None
) -> tuple[int, int]:
    """Returns the moment that a query sees, from the one argument that specifies it."""
    import datetime

    if sum(x is not None for x in (position, timestamp, timestamp_ns)) != 1:
        raise TypeError("pass exactly one of position, timestamp and timestamp_ns")
    if position is not None:
        return AtKind.POSITION, u64(position, "position")
    if timestamp_ns is not None:
        return AtKind.TIMESTAMP, u64(timestamp_ns, "timestamp_ns")
    if not isinstance(timestamp, datetime.datetime):
        raise TypeError(
            f"timestamp must be a datetime, not {type(timestamp).__name__};"
            " timestamp_ns takes a number"
        )
    nanoseconds = last_nanosecond(timestamp, "timestamp")
    return AtKind.TIMESTAMP, u64(nanoseconds, "timestamp in nanoseconds since the Unix epoch")


def last_nanosecond(time: datetime.datetime, name: str) -> int:
    """Returns the end of a time's microsecond, so that an event's own time includes the event."""
    import datetime

    if time.tzinfo is None:
        raise TypeError(f"{name} has no time zone; use datetime.now(timezone.utc) or similar")
    epoch = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)
    return (time - epoch) // datetime.timedelta(microseconds=1) * 1000 + 999


def _decode(completion: Completion, row_type: type[Any] | None = None) -> QueryResult[Any]:
    batch = RowBatch(completion.take(OwnedResult()))
    rows = None
    if row_type is not None:
        from kimberlite._fields import into

        # The rows are built now, so that the query itself raises if they do not match the type.
        rows = into(row_type, batch)
    return QueryResult(batch, batch.schema, batch.position, rows)


def query(
    client: int,
    sql: str,
    params: Params,
    row_type: type[Any] | None,
    timeout_ms: int | None,
    min_position: int = 0,
    stale: bool = False,
    at: tuple[int, int] = _NOW,
) -> Operation[QueryResult[Any]]:
    call = call_options(timeout_ms, min_position, stale)
    arguments, keep = _statement(sql, params, at, call)
    decode = _decode if row_type is None else partial(_decode, row_type=row_type)
    return Operation(quick.kmb_submit_query, client, arguments, decode, keep)


def describe(
    client: int,
    sql: str,
    params: Params,
    timeout_ms: int | None,
    min_position: int = 0,
    stale: bool = False,
) -> Operation[QueryResult[Any]]:
    return query(client, f"DESCRIBE {sql}", params, None, timeout_ms, min_position, stale)


def query_cursor(
    client: int,
    sql: str,
    params: Params,
    timeout_ms: int | None,
    adopt: Callable[[int], T],
    at: tuple[int, int] = _NOW,
) -> Operation[T]:
    arguments, keep = _statement(sql, params, at, call_options(timeout_ms))
    decode = partial(adopted, adopt)
    return Operation(quick.kmb_submit_query_cursor, client, arguments, decode, keep=keep)


def _statement(
    sql: str, params: Params, at: tuple[int, int], call: bytes | None
) -> tuple[tuple[object, ...], object]:
    """Returns the arguments of a query, and the parameters' bytes, which it reads by address."""
    text = utf8(sql, "sql")
    packed, keep = packed_params(params)
    count = len(packed) // QUERY_PARAM_BYTES.size
    return (text, len(text), packed, count, *at, call), keep


def cursor_arrow(cursor: int, rows_wait: bool, requested_schema: object | None) -> object:
    """Returns a PyCapsule of the remaining rows, which closes the cursor at its end."""
    if rows_wait:
        raise InvalidArgumentError(
            "some rows of this cursor were already fetched; read it either as rows or as Arrow"
        )
    schema = schema_address(requested_schema)
    return capsule(lambda stream, detail: quick.kmb_cursor_arrow(cursor, schema, stream, detail))


def cursor_schema(cursor: int) -> tuple[Schema, Position]:
    """Returns a cursor's columns and position."""
    result, detail = OwnedResult(), ctypes.c_void_p()
    check(quick.kmb_cursor_schema(cursor, ctypes.byref(result), ctypes.byref(detail)), detail)
    batch = RowBatch(result)
    return batch.schema, batch.position


class RowBuffer(BatchBuffer):
    """The buffer of a cursor."""

    def __init__(self, cursor: int) -> None:
        super().__init__("cursor", OwnedResult, RowBatch)
        self._cursor = cursor

    def request(self) -> Operation[Any]:
        return Operation(quick.kmb_submit_cursor_next, self._cursor, (), nothing)

    @property
    def holds_rows(self) -> bool:
        """Whether it has or expects rows, which an Arrow consumer would miss."""
        return not self._closed and (self.requested or not self.is_empty)

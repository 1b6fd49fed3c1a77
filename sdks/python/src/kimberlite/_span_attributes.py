"""The names and attributes of spans. test-fixtures/tracing.json keeps all SDKs consistent."""

from __future__ import annotations

import ctypes
import re
from collections.abc import Sequence
from typing import Any, Final, Union

from kimberlite._command_step import CommandStep
from kimberlite._completions import Operation
from kimberlite._generated_abi import SUBSCRIBE_ALL_STREAMS, SUBSCRIBE_OPTIONS
from kimberlite._native import quick
from kimberlite._records import AdminOperation

Attributes = dict[str, Union[str, int]]

STREAM_ID: Final = "kimberlite.stream.id"

_SERVER: Final = re.compile(r"(?!embedded:|memory:)(?:\w+://)?\[?([^\]/]+)\]?:(\d{1,5})")

# The submit functions whose spans have another name, or that have no span.
_NAMES: Final = {
    "close": None,
    "named_reader_commit": "commit_reader",
    "query_cursor": "query",
    "reader_next": "read",
    "stream_append": "append",
    "stream_by_name": "stream_info",
    "stream_create": "create_stream",
    "stream_read": "read",
    "subscription_wait": None,
    "transact_with": "transact",
}
_STREAM_FIRST: Final = {"stream_append", "stream_info", "stream_read"}


def client_attributes(tenant_id: int, addresses: Sequence[str]) -> Attributes:
    """Returns the attributes of all of a client's spans."""
    attributes: Attributes = {"db.system.name": "kimberlite", "db.namespace": str(tenant_id)}
    if len(addresses) == 1 and (server := _SERVER.fullmatch(addresses[0])):
        attributes.update({"server.address": server[1], "server.port": int(server[2])})
    return attributes


def stream_attributes(stream: object) -> Attributes:
    """Omits a stream's name, which can identify a person."""
    return {STREAM_ID: stream} if isinstance(stream, int) else {}


def describe(operation: Operation[Any]) -> tuple[str | None, Attributes]:
    """Returns the name of an operation's span, if it has one, and its own attributes."""
    if isinstance(operation, AdminOperation):
        return operation.name, stream_attributes(operation.stream)
    if isinstance(operation, CommandStep):
        return "append" if operation.count else "read", stream_attributes(
            operation.stream_id or None
        )
    function = operation.function.__name__.removeprefix("kmb_submit_")
    arguments: tuple[Any, ...] = operation.arguments
    if function == "subscription_open":
        _, flags, stream_id, _, _, _, reader, *_ = SUBSCRIBE_OPTIONS.unpack(arguments[0])
        if flags & SUBSCRIBE_ALL_STREAMS:
            return "open_reader" if reader else "follow", {}
        return "subscribe", stream_attributes(stream_id or None)
    name = _NAMES.get(function, function)
    return name, stream_attributes(arguments[0]) if function in _STREAM_FIRST else {}


def statement_attributes(sql: str) -> Attributes:
    """Masking is reliable only for valid SQL."""
    text = sql.encode()
    masked, length = bytearray(len(text) + 1), ctypes.c_size_t()
    out = ctypes.byref(ctypes.c_char.from_buffer(masked))
    if quick.kmb_mask_sql(text, len(text), out, ctypes.byref(length), None):
        return {}
    return {"db.query.text": masked[: length.value].decode()}

"""Operations on clients and streams, and what all operations share.

The blocking and the asyncio client run the same operations; they differ only in how they wait.
"""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Sequence
from functools import partial
from typing import Any, Callable, Final, TypeVar, cast

from kimberlite._completions import Completion, Operation, adopted
from kimberlite._events import StreamId
from kimberlite._forks import this_process
from kimberlite._generated import (
    OPTION_DEFAULTS,
    DataClass,
    InvalidArgumentError,
    InvalidDataClassError,
)
from kimberlite._generated_abi import CALL_OPTIONS, CALL_STALE, CREATE_EXACT_NAME
from kimberlite._logging import log_by_default
from kimberlite._native import check, quick, u64, utf8

T = TypeVar("T")

_U8_MAX: Final = 255


def flag(value: bool, name: str, bit: int) -> int:
    """Returns the bit if a boolean option is set, and otherwise 0."""
    if not isinstance(value, bool):
        raise TypeError(f"{name} must be a bool, not {type(value).__name__}")
    return bit if value else 0


def address_of(data: bytes, keep: list[bytes]) -> int:
    """Returns the address of bytes, which is valid as long as the list that they are added to."""
    keep.append(data)
    return int.from_bytes(ctypes.c_char_p(data), sys.byteorder)


def data_class_number(value: int, name: str) -> int:
    """Checks that a data class fits into the library's argument."""
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{name} must be a DataClass, not {type(value).__name__}")
    if not 0 <= value <= _U8_MAX:
        known = ", ".join(f"{one.name} ({one.value})" for one in DataClass)
        raise InvalidDataClassError(f"{name} is {value}; use {known}")
    return value


def string_fields(value: str | None, name: str, keep: list[bytes]) -> tuple[int, int]:
    """Returns the address and length of an optional string."""
    if value is None:
        return 0, 0
    text = utf8(value, name)
    return address_of(text, keep), len(text)


def stream_fields(stream: int | str, keep: list[bytes]) -> tuple[int, int, int]:
    """Returns a stream's id, or 0 and the address and length of its name."""
    if isinstance(stream, str):
        name = utf8(stream, "stream_id")
        return 0, address_of(name, keep), len(name)
    return stream_number(stream, "stream_id"), 0, 0


def stream_number(stream: object, name: str) -> int:
    """Checks the id in an argument that could also have been a stream's name."""
    if not isinstance(stream, int):
        raise TypeError(f"{name} must be an int or a str, not {type(stream).__name__}")
    return u64(stream, name)


def call_options(
    timeout_ms: int | None, min_position: int = 0, stale: bool = False
) -> bytes | None:
    """Packs the options of one call; None if all have their defaults."""
    if timeout_ms is None and stale is False and type(min_position) is int and min_position == 0:
        return None
    if timeout_ms is not None and u64(timeout_ms, "timeout_ms") == 0:
        raise InvalidArgumentError(
            "timeout_ms is 0; it must be at least 1, or None for the default"
        )
    flags = flag(stale, "stale", CALL_STALE)
    return CALL_OPTIONS.pack(timeout_ms or 0, u64(min_position, "min_position"), flags, 0, 0)


def nothing(_completion: Completion) -> None:
    """Decodes a completion that has no value."""


# Streams.


def create_stream(
    client: int, name: str, data_class: int, exact_name: bool, timeout_ms: int | None
) -> Operation[StreamId]:
    text = utf8(name, "name")
    data_class = data_class_number(data_class, "data_class")
    flags = flag(exact_name, "exact_name", CREATE_EXACT_NAME)
    arguments = text, len(text), data_class, flags, call_options(timeout_ms)
    return Operation(
        quick.kmb_submit_stream_create, client, arguments, lambda done: StreamId(done.value0)
    )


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
        # If the host has forked without Python's hooks, this replaces them.
        this_process()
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
        if isinstance(OPTION_DEFAULTS.get(name), bool):
            if not isinstance(value, bool):
                raise TypeError(f"{name} must be a bool, not {type(value).__name__}")
            value = str(value).lower()
        elif isinstance(value, str) and isinstance(OPTION_DEFAULTS.get(name), int):
            raise TypeError(f"{name} must be an int, not str")
        is_text = isinstance(value, (str, os.PathLike))
        if not is_text and isinstance(OPTION_DEFAULTS.get(name), str):
            raise TypeError(f"{name} must be a str, not {type(value).__name__}")
        if is_text:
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
    log_by_default()
    decode = partial(adopted, adopt)
    return Operation(quick.kmb_submit_connect, options.handle, (), decode, keep=options)


def close(client: int, timeout_ms: int) -> Operation[None]:
    return Operation(quick.kmb_submit_close, client, (u64(timeout_ms, "timeout_ms"),), nothing)


def version() -> str:
    """Returns the version of the native library."""
    text: bytes = quick.kmb_version()
    return text.decode()

"""Converts parameters of statements to SQL values, packed for the library."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from kimberlite._generated import InvalidArgumentError, ValueType
from kimberlite._generated_abi import (
    PARAM_NAME,
    PARAM_TEXT,
    QUERY_PARAM_BOOLEAN,
    QUERY_PARAM_BYTES,
    QUERY_PARAM_F64,
    QUERY_PARAM_I64,
)
from kimberlite._native import utf8
from kimberlite._operations import address_of

if TYPE_CHECKING:
    from kimberlite.types import Param, Params

_I64_END: Final = 2**63
_INT64: Final = int(ValueType.INT64)
_PLAIN: Final = (int, str, float, type(None), bool, bytes, bytearray, memoryview)


def packed_params(params: Params) -> tuple[bytes, list[bytes]]:
    """Returns parameters in the library's memory layout, and the bytes that they point to."""
    parts: list[bytes] = []
    kept: list[bytes] = []
    if type(params) in (list, tuple) or (
        isinstance(params, Sequence) and not isinstance(params, (str, bytes, bytearray, memoryview))
    ):
        for index, param in enumerate(params):
            if type(param) is int and -_I64_END <= param < _I64_END:
                parts.append(QUERY_PARAM_I64.pack(_INT64, param))
            else:
                parts.append(_packed(param, f"params[{index}]", kept))
    elif isinstance(params, Mapping):
        for name, param in params.items():
            parts.append(_packed_bytes(PARAM_NAME, utf8(name, "a key of params"), kept))
            parts.append(_packed(param, f"params[{name!r}]", kept))
    else:
        raise TypeError(f"params must be a list or a mapping, not {type(params).__name__}")
    return b"".join(parts), kept


def _packed(param: Param, name: str, kept: list[bytes]) -> bytes:
    if type(param) in _PLAIN:
        return _packed_value(param, name, kept)
    from kimberlite._param_types import plain, text_kind

    return _packed_value(plain(param, name), name, kept, text_kind(param))


def _packed_value(value: Any, name: str, kept: list[bytes], text_kind: int = PARAM_TEXT) -> bytes:
    if value is None:
        return QUERY_PARAM_I64.pack(ValueType.NULL, 0)
    if isinstance(value, bool):
        return QUERY_PARAM_BOOLEAN.pack(ValueType.BOOL, value)
    if isinstance(value, int):
        if not -_I64_END <= value < _I64_END:
            raise InvalidArgumentError(f"{name} does not fit into 64 bits; pass it as a str")
        return QUERY_PARAM_I64.pack(ValueType.INT64, value)
    if isinstance(value, float):
        return QUERY_PARAM_F64.pack(ValueType.FLOAT64, value)
    if isinstance(value, str):
        return _packed_bytes(text_kind, utf8(value, name), kept)
    return _packed_bytes(ValueType.BYTES, bytes(value), kept)


def _packed_bytes(kind: int, data: bytes, kept: list[bytes]) -> bytes:
    return QUERY_PARAM_BYTES.pack(kind, address_of(data, kept), len(data))

"""Encodes the arguments of administrative calls, runs them, and decodes their results."""

from __future__ import annotations

import ctypes
from collections.abc import Iterable
from datetime import timedelta
from struct import Struct
from typing import Callable, Final, TypeVar

from kimberlite._completions import Operation
from kimberlite._generated import InvalidArgumentError
from kimberlite._generated_abi import FIELD_BYTES, FIELD_NUMBER, RECORD
from kimberlite._memory import OwnedRecord
from kimberlite._native import check, quick, string_at, u64, utf8, waiting
from kimberlite._operations import call_options, flag

T = TypeVar("T")

# What follows a field's name: its kind, and its number or length.
_VALUE: Final = Struct("<BQ")


class Reader:
    """Reads a record's fields in order. Those that the library lacks are zero or empty."""

    def __init__(self, record: bytes) -> None:
        self._record = record
        self._at = 0

    def number(self) -> int:
        if self._at == len(self._record):
            return 0
        self._at += 1 + self._record[self._at] + _VALUE.size
        return int(_VALUE.unpack_from(self._record, self._at - _VALUE.size)[1])

    def flag(self) -> bool:
        return self.number() != 0

    def data(self) -> bytes:
        length = self.number()
        self._at += length
        return self._record[self._at - length : self._at]

    def text(self) -> str:
        return self.data().decode()

    def nested(self) -> Reader:
        return Reader(self.data())

    def elements(self, read: Callable[[Reader], T]) -> tuple[T, ...]:
        elements: list[T] = []
        while self._at < len(self._record):
            elements.append(read(self))
        return tuple(elements)


def copy_record(address: int) -> Reader:
    """Returns a reader of a copy of the KmbRecord at an address."""
    return Reader(string_at(*RECORD.unpack(string_at(address, RECORD.size))))


def _field(name: str, value: int | bytes) -> bytes:
    start = bytes([len(name)]) + name.encode()
    if isinstance(value, int):
        return start + _VALUE.pack(FIELD_NUMBER, value)
    return start + _VALUE.pack(FIELD_BYTES, len(value)) + value


class AdminOperation(Operation[Reader]):
    """An administrative call, with its name and stream for tracing."""

    name = ""
    stream: int | str | None = None


class Invocation:
    """A call and its arguments. The library validates their values."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._record = b""

    def number(self, name: str, value: int) -> None:
        self._record += _field(name, u64(value, name))

    def flag(self, name: str, value: bool) -> None:
        self._record += _field(name, flag(value, name, 1))

    def text(self, name: str, value: str) -> None:
        self._record += _field(name, utf8(value, name))

    def stream(self, name: str, value: int | str) -> None:
        if isinstance(value, str):
            self._record += _field("stream_name", utf8(value, name))
        elif isinstance(value, int):
            self.number(name, value)
        else:
            raise TypeError(f"{name} must be an int or a str, not {type(value).__name__}")

    def duration(self, name: str, value: timedelta) -> None:
        if not isinstance(value, timedelta):
            raise TypeError(f"{name} must be a timedelta, not {type(value).__name__}")
        if value < timedelta(0):
            raise InvalidArgumentError(f"{name} is negative")
        # Rounded up, so that a short duration does not become 0.
        self._record += _field(f"{name}_ms", -(value // timedelta(milliseconds=-1)))

    def numbers(self, name: str, values: Iterable[int]) -> None:
        # Iterating over bytes would give numbers too.
        if isinstance(values, (bytes, bytearray, memoryview)) or not isinstance(values, Iterable):
            raise TypeError(f"{name} must be a list of int, not {type(values).__name__}")
        self._record += _field(name, b"".join(_field("", u64(value, name)) for value in values))

    def texts(self, name: str, values: Iterable[str]) -> None:
        # Iterating over a string would give its characters.
        if isinstance(values, (str, bytes)) or not isinstance(values, Iterable):
            raise TypeError(f"{name} must be a list of str, not {type(values).__name__}")
        encoded = (utf8(value, f"{name}[{index}]") for index, value in enumerate(values))
        self._record += _field(name, b"".join(_field("", value) for value in encoded))

    def operation(
        self, name: str, client: int, timeout_ms: int | None, stream: int | str | None = None
    ) -> Operation[Reader]:
        arguments = self._number, self._record, len(self._record), call_options(timeout_ms)
        operation = AdminOperation(
            quick.kmb_submit_invoke, client, arguments, lambda done: copy_record(done.result)
        )
        operation.name, operation.stream = name, stream
        return operation

    def run_offline(self) -> Reader:
        result, detail = OwnedRecord(), ctypes.c_void_p()
        outputs = ctypes.byref(result), ctypes.byref(detail)
        code = waiting.kmb_invoke_offline(self._number, self._record, len(self._record), *outputs)
        check(code, detail)
        return copy_record(result.value)

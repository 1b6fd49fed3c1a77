"""Reads the lines of an imported file through the library, which decodes them as the CLI does."""

from __future__ import annotations

import io
from collections.abc import Iterator
from ctypes import byref, c_size_t, c_uint32, c_void_p, string_at
from functools import cache
from typing import BinaryIO, Callable, Final

from kimberlite._accelerator import private_function
from kimberlite._native import check, error_from_detail, utf8

_PIECE_BYTES: Final = 1 << 20


@cache
def _line_reader() -> tuple[Callable[..., int], Callable[..., int], Callable[..., int]]:
    array = c_void_p, c_size_t
    return (
        private_function("lines_new", c_uint32, *array, *array, c_void_p, c_void_p),
        private_function("lines_push", c_uint32, c_void_p, *array, c_void_p, c_void_p, c_void_p),
        private_function("lines_free", c_uint32, c_void_p, c_void_p),
    )


def read_lines(file: BinaryIO, name: str, records: str | None) -> Iterator[bytes]:
    """Yields a file's lines in UTF-8, or a line for each record at the path ``records``."""
    new, push, free = _line_reader()
    label = name.encode(errors="replace")
    path = None if records is None else utf8(records, "records")
    reader, detail = c_void_p(), c_void_p()
    check(new(label, len(label), path, len(path or b""), byref(reader), byref(detail)), detail)
    # Unlike read, read1 returns what a pipe has delivered so far.
    read = getattr(file, "read1", file.read)
    try:
        while True:
            piece = read(_PIECE_BYTES)
            if not isinstance(piece, bytes):
                raise TypeError(f"{name} is open in text mode; open it in binary mode")
            lines, length = c_void_p(), c_size_t()
            code = push(reader, piece, len(piece), byref(lines), byref(length), byref(detail))
            error = error_from_detail(code, detail.value) if code else None
            # The lines before an error are imported.
            yield from io.BytesIO(string_at(lines, length.value))
            if error is not None:
                raise error
            if not piece:
                return
    finally:
        free(reader, None)

"""Finds and loads the native library, and converts its error details to exceptions.

The library is loaded twice: functions of ``waiting`` let other Python threads run meanwhile, and
those of ``quick`` do not, which is cheaper for functions that never block.
"""

from __future__ import annotations

import ctypes
import os
import sys
from typing import TYPE_CHECKING, Any, Final

from kimberlite._error_base import AppendKey, KimberliteError
from kimberlite._generated import (
    ERROR_CLASSES,
    InvalidArgumentError,
    InvalidUtf8Error,
    UnknownError,
    VersionMismatchError,
)
from kimberlite._generated_abi import ABI_VERSION, DETAIL, DETAIL_OUTCOME_UNKNOWN, PROTOTYPES
from kimberlite._generated_reasons import ErrorReason
from kimberlite._interpreters import require_gil

if TYPE_CHECKING:
    from collections.abc import Iterator

U64_MAX: Final = 2**64 - 1
LIBRARY_VARIABLE: Final = "KIMBERLITE_LIBRARY"

string_at: Any = ctypes.string_at


class _Functions:
    """The library's functions. Each is declared on first use, which shortens the import."""

    def __init__(self, loaded: ctypes.CDLL) -> None:
        self._loaded = loaded
        self._prototypes = {prototype[0]: prototype for prototype in PROTOTYPES}

    def __getattr__(self, name: str) -> Any:
        if name not in self._prototypes:
            raise AttributeError(name)
        try:
            function = self._loaded[name]
        except AttributeError:
            raise VersionMismatchError(
                f"{self._loaded._name} has no function {name}; install a package and a library of"
                " the same version"
            ) from None
        _, function.restype, function.argtypes = self._prototypes[name]
        setattr(self, name, function)
        return function


class Library:
    """The loaded library, of which there is one per process."""

    def __init__(self, path: str) -> None:
        self.path = path
        # PyPy cannot keep the GIL during a call.
        loaded = getattr(ctypes, "PyDLL", ctypes.CDLL)(path)
        self._check_version(loaded.kmb_abi_version)
        self.waiting: Any = _Functions(ctypes.CDLL(path))
        self.quick: Any = _Functions(loaded)

    def _check_version(self, get_version: Any) -> None:
        """Refuses a library with another ABI version before calling anything else."""
        get_version.restype = ctypes.c_uint32
        get_version.argtypes = ()
        version = int(get_version())
        if version != ABI_VERSION:
            raise VersionMismatchError(
                f"this package needs version {ABI_VERSION} of the C ABI, but {self.path} has"
                f" {version}; install a package and a library of the same version"
            )


def _names() -> tuple[str, ...]:
    if sys.platform == "win32":
        return ("kimberlite_ffi.dll",)
    if sys.platform == "darwin":
        return ("libkimberlite_ffi.dylib",)
    return ("libkimberlite_ffi.so",)


def _candidates() -> Iterator[str]:
    """Yields the paths to try: the one that the user set, or else the one inside this package."""
    chosen = os.environ.get(LIBRARY_VARIABLE)
    if chosen:
        yield chosen
        return
    folder = os.path.join(os.path.dirname(os.path.realpath(__file__)), "_lib")
    for name in _names():
        yield os.path.join(folder, name)


def _load() -> Library:
    if sys.maxsize < 2**32:
        raise ImportError("Kimberlite needs a 64-bit Python, but this one is 32-bit")
    require_gil()
    tried: list[str] = []
    for path in _candidates():
        try:
            return Library(path)
        except (OSError, AttributeError) as error:
            tried.append(f"{path}: {error}")
    listing = "\n  ".join(tried)
    raise ImportError(
        "Kimberlite's native library could not be loaded. Tried:\n  "
        f"{listing}\nInstall a wheel for this platform, or set {LIBRARY_VARIABLE} to the path"
        " of the library."
    )


library: Final = _load()
quick: Final = library.quick
waiting: Final = library.waiting


def error_from_detail(code: int, address: int | None, *, free: bool = True) -> KimberliteError:
    """Returns the error for a code and the detail at an address, and frees the detail."""
    kind = ERROR_CLASSES.get(code, UnknownError)
    if not address:
        error = kind()
    else:
        try:
            (_, flags, retry_after_ms, _, value, producer, sequence, text, text_len) = (
                DETAIL.unpack(string_at(address, DETAIL.size))
            )
            detail = string_at(text, text_len).decode("utf-8", "replace")
            stream_id = quick.kmb_detail_stream_id(address) or None
            reason = ErrorReason(quick.kmb_detail_reason(address))
        finally:
            if free:
                quick.kmb_detail_free(address)
        key = AppendKey(producer, sequence) if flags & DETAIL_OUTCOME_UNKNOWN else None
        error = kind(
            detail,
            value=value,
            retry_after_ms=retry_after_ms,
            append_key=key,
            stream_id=stream_id,
            reason=reason,
        )
    if kind is UnknownError:
        # A newer library may have more errors; their code and text still reach the user.
        error.code = code
    return error


def check(code: int, detail: ctypes.c_void_p) -> None:
    """Raises the error of a failed call."""
    if code:
        raise error_from_detail(code, detail.value)


def u64(value: int, name: str) -> int:
    """Checks that a number fits into 64 bits, because ctypes would truncate it silently."""
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if not 0 <= value <= U64_MAX:
        raise InvalidArgumentError(f"{name} is {value}; it must be from 0 to 2**64 - 1")
    return value


def utf8(text: str, name: str) -> bytes:
    """Encodes a text for the library."""
    if not isinstance(text, str):
        raise TypeError(f"{name} must be a str, not {type(text).__name__}")
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        raise InvalidUtf8Error(f"{name} cannot be encoded as UTF-8: {error.reason}") from None

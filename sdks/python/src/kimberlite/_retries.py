"""Lets a caller retry a write exactly once after Python itself has interrupted it."""

from __future__ import annotations

import sys
from typing import Any, Callable, TypeVar

from kimberlite._completions import Completion, Operation
from kimberlite._error_base import AppendKey, KimberliteError
from kimberlite._generated import InvalidArgumentError
from kimberlite._native import error_from_detail, u64

T = TypeVar("T")

Fields = tuple[Any, ...]
"""The fields of an AppendResult or a TransactResult, then KMB_REPEAT_*."""


class CommittedKey(AppendKey):
    """The key of a write that committed just as its caller was interrupted.

    The library has no key for a write whose outcome is known, so this one carries the result.
    """

    result: Fields
    checksum: int


def checked_key(key: AppendKey) -> AppendKey:
    """Validates a key, because an invalid one must never lead to a second append."""
    if not isinstance(key, AppendKey):
        raise TypeError(
            "key must be an AppendKey, such as the append_key of an error,"
            f" not {type(key).__name__}"
        )
    numbers = u64(key.producer_id, "key.producer_id"), u64(key.sequence, "key.sequence")
    if numbers == (0, 0) and not isinstance(key, CommittedKey):
        raise InvalidArgumentError(
            "key.producer_id and key.sequence are 0. If append_key_of returned this key, the write"
            " has committed and needs no retry"
        )
    return key


class Write(Operation[T]):
    """An append or a transaction, which remembers its outcome for an interrupted caller.

    Its arguments end with a batch, the write's options and the call's options.
    """

    __slots__ = ("_convert", "_result", "count", "key")

    is_write = True
    count: int
    """The number of events."""
    key: AppendKey | None
    _result: Fields | None
    _convert: Callable[[Fields], T]
    """Runs within the call, so that an interrupt during the conversion still gets the key."""

    def _fields(self, completion: Completion) -> Fields:
        """Decodes a successful completion."""
        raise NotImplementedError

    def _content(self) -> tuple[object, ...]:
        """Returns what a retry must repeat. Pickled keys have its checksum, so it cannot change."""
        raise NotImplementedError

    def trace(self, traceparent: str) -> None:
        """Sets the option ``traceparent``, unless the caller has."""
        arguments: tuple[Any, ...] = self.arguments
        *before, (*fixed, (idempotent, create_stream, given, *later)), call = arguments
        if given in (None, ""):
            options = *fixed, (idempotent, create_stream, traceparent, *later)
            self.arguments = *before, options, call

    def _use_key(self, key: AppendKey) -> None:
        self.key = checked_key(key)
        if isinstance(key, CommittedKey):
            if key.checksum != self._checksum():
                raise InvalidArgumentError("key belongs to another write; pass the same events")
            self.known = self._convert(key.result)

    def finish(self, completion: Completion) -> T:
        if completion.error:
            return super().finish(completion)
        result = self._result = self._fields(completion)
        if completion.result:
            completion.free()
        return self._convert(result)

    def abandon(self, completion: Completion) -> None:
        if completion.error:
            error = error_from_detail(completion.error, completion.detail, free=False)
            self.key = error.append_key or self.key
        elif self._result is None:
            self._result = self._fields(completion)
        completion.free()

    def annotate(self, error: BaseException) -> None:
        if isinstance(error, KimberliteError):
            return
        key = self.key
        if key is None and self._result is not None:
            key = CommittedKey(0, 0)
            key.result, key.checksum = self._result, self._checksum()
        vars(error)["append_key"] = key

    def _checksum(self) -> int:
        import zlib

        checksum = 0
        for part in self._content():
            checksum = zlib.crc32(part if isinstance(part, bytes) else b"%a," % (part,), checksum)
        return checksum


def _is_timeout_or_cancellation(error: BaseException) -> bool:
    if isinstance(error, KimberliteError):
        return False
    return isinstance(error, TimeoutError) or any(
        isinstance(error, getattr(sys.modules.get(module), "CancelledError", ()))
        for module in ("asyncio", "concurrent.futures")
    )


def append_key_of(error: BaseException) -> AppendKey | None:
    """Returns the key with which to retry the append or transaction that an exception ended.

    It accepts a ``KimberliteError``, a ``KeyboardInterrupt``, a ``CancelledError``, and the
    ``TimeoutError`` of ``asyncio.wait_for`` or ``asyncio.timeout`` around a single write. None
    means that this attempt appended nothing, so keep the previous key:
    ``key = append_key_of(error) or key``.

    It raises RuntimeError for a timeout or cancellation that does not carry the write's outcome,
    as with ``shield``, ``gather`` or nested timeouts. ``idempotent=True`` works in all cases.

    If the write committed just as it was interrupted, the key equals ``(0, 0)`` and carries the
    result, which the retry returns. Such a key can be pickled, but not rebuilt from its numbers.
    """
    if not isinstance(error, BaseException):
        raise TypeError(f"error must be an exception, not {type(error).__name__}")
    cancelled = getattr(sys.modules.get("asyncio"), "CancelledError", None)
    seen: set[int] = set()
    while "append_key" not in vars(error):
        seen.add(id(error))
        cause = error.__cause__ or error.__context__
        # Any other context may be the failure of an earlier write, with a different key.
        if cause is None or type(cause) is not cancelled or id(cause) in seen:
            if _is_timeout_or_cancellation(error):
                raise RuntimeError(
                    f"this {type(error).__name__} does not say whether the write committed, so a"
                    " retry could duplicate it. Give each event an event_id and write with"
                    " idempotent=True instead of a key."
                ) from error
            return None
        error = cause
    key: AppendKey | None = vars(error)["append_key"]
    return key

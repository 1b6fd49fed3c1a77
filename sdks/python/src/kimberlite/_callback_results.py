"""Interprets what a worker's callbacks return and raise."""

from __future__ import annotations

import sys
from types import AsyncGeneratorType, GeneratorType

from kimberlite._generated import HandlerOutcome


class HandlerSignal(Exception):  # noqa: N818
    """Classifies a handler's failure. Its cause is its first argument, or follows ``from``."""

    def __init__(self, *args: object) -> None:
        super().__init__(*args)
        if args and isinstance(args[0], BaseException):
            self.__cause__ = args[0]


class RetryLater(HandlerSignal):
    """Reports an outage: the event is retried, and the failure does not count toward parking it.

    Raise it in a handler as ``RetryLater(error)`` or ``RetryLater from error``.
    """


class ParkEvent(HandlerSignal):
    """Reports that no retry can succeed, so that the event is parked at once.

    Raise it in a handler as ``ParkEvent(error)`` or ``ParkEvent from error``. The database stores
    the name of the cause's type.
    """


def outcome_of(error: Exception, verdict: Exception | None) -> tuple[HandlerOutcome, str]:
    """Returns the outcome and the error type of a failure. ``verdict`` comes from ``on_error``."""
    signal = error if verdict is None else verdict
    outcome = HandlerOutcome.FAILED
    if isinstance(signal, HandlerSignal):
        outcome = (
            HandlerOutcome.PARK if isinstance(signal, ParkEvent) else HandlerOutcome.RETRY_LATER
        )
    cause: BaseException = error
    if verdict is not None and verdict.__cause__ is not None:
        cause = verdict.__cause__
    if isinstance(cause, HandlerSignal) and cause.__cause__ is not None:
        cause = cause.__cause__
    return outcome, type(cause).__name__


def failure_of(error: BaseException) -> Exception:
    """Returns a callback's exception as a failure, or raises it if it ends the worker."""
    if isinstance(error, Exception):
        return error
    # The blocking client does not import asyncio.
    if not isinstance(error, getattr(sys.modules.get("asyncio"), "CancelledError", ())):
        raise error
    from concurrent.futures import CancelledError

    # This class is an Exception, so nothing mistakes it for the cancellation of the worker.
    failure = CancelledError("something that the callback waited for was cancelled")
    failure.__cause__ = error
    return failure


def signal_in(result: object) -> Exception | None:
    """Returns the signal that a callback returned. Rejects a callback whose body has not run."""
    if result is None:
        return None
    if type(result) in (GeneratorType, AsyncGeneratorType):
        raise TypeError("a callback returned a generator, which never runs; remove its yield")
    if isinstance(result, type) and issubclass(result, HandlerSignal):
        return result()
    return result if isinstance(result, HandlerSignal) else None

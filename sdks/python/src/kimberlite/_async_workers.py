"""Runs a handler as a member of a worker group. The library decides what it receives, and when."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Callable, Final, Protocol, TypeVar, Unpack, overload

from kimberlite import _following as following
from kimberlite._async_runtime import AsyncCallbacks, run_until
from kimberlite._async_subscriptions import AsyncSubscription, OnState
from kimberlite._callback_results import HandlerSignal, outcome_of
from kimberlite._error_base import KimberliteError
from kimberlite._filters import Classes, Prefix, Texts, packed_filter, with_old_types
from kimberlite._generated import InvalidArgumentError, SystemEventType
from kimberlite._generated_abi import DEFAULT_BATCH_SIZE

if TYPE_CHECKING:
    from kimberlite._event_codec import EventCodec
    from kimberlite._events import SourcedEvent
    from kimberlite._generated_worker_options import WorkerOptions
    from kimberlite.admin import RemovalNotice

    class _Stop(Protocol):
        def is_set(self) -> bool: ...

    class _ConsumeOptions(WorkerOptions, total=False):
        prefix: Prefix
        data_classes: Classes
        types: Texts
        subjects: Texts
        on_removal: Callable[[RemovalNotice], object] | None
        on_error: Callable[[Exception, SourcedEvent], object] | None
        on_state: OnState
        stop: _Stop | None
        timeout_ms: int | None


E = TypeVar("E")

# Setting a threading.Event cannot wake a wait inside the library.
_STOP_CHECK_MS: Final = 100


class _Worker(AsyncSubscription):
    async def run(
        self,
        callbacks: AsyncCallbacks,
        handle: Callable[[Any], object],
        takes_batches: bool,
        handler_timeout_ms: int,
        on_error: Callable[[Exception, SourcedEvent], object] | None,
        stop: _Stop | None,
    ) -> None:
        # These run for each event, so they are looked up only once.
        must_yield = self._queue.must_yield
        is_cancelled = callbacks.is_cancelled
        is_stopped = is_cancelled if stop is None else stop.is_set
        events: list[Any] = []
        while True:
            # Other tasks run first, so that nothing delays an event that the library has delivered.
            if must_yield():
                await self._queue.checkpoint()
            if is_cancelled() or is_stopped():
                return
            index = following.next_in_page(self._handle)
            if index == 0:
                page = await self.next_page(None if stop is None else _STOP_CHECK_MS)
                if page is None or is_cancelled() or is_stopped():
                    continue
                events = list(page)
            # A handler may empty its batch, so the event for on_error is taken first.
            event = events[index]
            given = events if takes_batches else event
            error = await callbacks.complete(handler_timeout_ms, handle, given)
            if error is None:
                following.settle_handled(self._handle)
                continue
            if is_cancelled() or is_stopped():
                return
            verdict = None
            if on_error is not None:
                verdict = await callbacks.complete(0, partial(on_error, error), event)
            if is_cancelled():
                return
            if not (verdict is None or isinstance(verdict, HandlerSignal)):
                raise verdict
            following.settle(self._handle, *outcome_of(error, verdict))

    def report_stop(self) -> None:
        following.report_stop(self._handle)

    async def leave(self) -> None:
        await self._queue.run(following.leave(self._handle))


def _dispatcher(
    handler: Callable[..., object],
    codec: EventCodec[Any] | None,
    on_removal: Callable[[RemovalNotice], object] | None,
    takes_batches: bool,
) -> Callable[[Any], object]:
    """Returns a function of one event, or with ``takes_batches``, of a list of events."""
    from kimberlite._annotations import signature
    from kimberlite.admin import parse_removal_notice

    # Otherwise this mistake would fail, and perhaps park, every event.
    arguments = ["batch"] if takes_batches else ["event"] if codec is None else ["value", "event"]
    try:
        # Some built-in functions have no signature.
        with suppress(ValueError):
            signature(handler, follow_wrapped=False).bind(*arguments)
    except TypeError:
        raise TypeError(f"handler must be a function of ({', '.join(arguments)})") from None

    handle = handler if codec is None else _decoding(handler, codec, takes_batches)
    if on_removal is None:
        return handle
    removal = SystemEventType.REMOVAL

    def handle_or_forget(given: Any) -> object:
        # A removal notice is alone in its batch.
        event = given[0] if takes_batches else given
        if event.type == removal:
            return on_removal(parse_removal_notice(event.data.decode()))
        return handle(given)

    return handle_or_forget


def _decoding(
    handler: Callable[..., object], codec: EventCodec[Any], takes_batches: bool
) -> Callable[[Any], object]:
    """Wraps a handler of decoded events, which never receives those that the codec ignores."""

    def handle_event(event: SourcedEvent) -> object:
        value = codec.decode(event)
        return None if value is None else handler(value, event)

    def handle_batch(events: list[SourcedEvent]) -> object:
        pairs = [(value, one) for one in events if (value := codec.decode(one)) is not None]
        return handler(pairs) if pairs else None

    return handle_batch if takes_batches else handle_event


class AsyncWorkerMethods:
    """A base class of the client."""

    @overload
    async def consume(
        self,
        group: str,
        handler: Callable[[SourcedEvent], object],
        *,
        codec: None = None,
        prefix: Prefix = ...,
        data_classes: Classes = ...,
        types: Texts = ...,
        subjects: Texts = ...,
        on_removal: Callable[[RemovalNotice], object] | None = None,
        on_error: Callable[[Exception, SourcedEvent], object] | None = None,
        on_state: OnState = None,
        stop: _Stop | None = None,
        timeout_ms: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    async def consume(
        self,
        group: str,
        handler: Callable[[E, SourcedEvent], object],
        *,
        codec: EventCodec[E],
        prefix: Prefix = ...,
        data_classes: Classes = ...,
        types: Texts = ...,
        subjects: Texts = ...,
        on_removal: Callable[[RemovalNotice], object] | None = None,
        on_error: Callable[[Exception, SourcedEvent], object] | None = None,
        on_state: OnState = None,
        stop: _Stop | None = None,
        timeout_ms: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    async def consume(
        self,
        group: str,
        handler: Callable[..., object],
        *,
        codec: EventCodec[Any] | None = None,
        prefix: Prefix = ...,
        data_classes: Classes = ...,
        types: Texts = ...,
        subjects: Texts = ...,
        on_removal: Callable[[RemovalNotice], object] | None = None,
        on_error: Callable[[Exception, SourcedEvent], object] | None = None,
        on_state: OnState = None,
        stop: _Stop | None = None,
        timeout_ms: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Joins a worker group, and calls ``handler(event)`` for its share of the events.

        With a ``codec``, the call is ``handler(value, event)``. Each event goes to one of the
        group's workers, at least once and in order per subject. The filters are those of
        ``follow``; ``types`` also selects the old types that the codec converts to them.
        ``timeout_ms`` applies to joining. See also ``WorkerOptions``::

            await client.consume("billing", bill, prefix="orders", max_attempts=5)

        If the handler raises an Exception, the event is retried, and parked after
        ``max_attempts``; its subject's later events then wait. Raise ``RetryLater`` for an outage,
        which does not count, or ``ParkEvent`` to park the event at once. ``on_error(error, event)``
        receives each failure. It can return or raise one of these two signals, or end the call by
        raising anything else. ``on_removal(notice)`` deletes the program's copies of removed
        events. With asyncio, all of these may be coroutine functions.

        After ``handler_timeout_ms``, a coroutine is cancelled, and ``on_error`` receives a
        TimeoutError; a blocking handler cannot be interrupted. Any other cancellation inside a
        handler is a failure too, which ``on_error`` receives as the CancelledError of
        ``concurrent.futures``.

        Setting ``stop``, an Event of threading or asyncio, lets the current handler finish, commits
        the progress and returns. Ctrl-C and cancelling this call also interrupt the handler, whose
        event is then delivered again. Closing the client raises ClosedError.
        """
        await self._consume(
            group, handler, False, codec=codec, prefix=prefix, data_classes=data_classes,
            types=types, subjects=subjects, on_removal=on_removal, on_error=on_error,
            on_state=on_state, stop=stop, timeout_ms=timeout_ms, **options,
        )  # fmt: skip

    @overload
    async def consume_batches(
        self,
        group: str,
        handler: Callable[[list[SourcedEvent]], object],
        *,
        codec: None = None,
        **options: Unpack[_ConsumeOptions],
    ) -> None: ...

    @overload
    async def consume_batches(
        self,
        group: str,
        handler: Callable[[list[tuple[E, SourcedEvent]]], object],
        *,
        codec: EventCodec[E],
        **options: Unpack[_ConsumeOptions],
    ) -> None: ...

    async def consume_batches(
        self,
        group: str,
        handler: Callable[..., object],
        *,
        codec: EventCodec[Any] | None = None,
        **options: Unpack[_ConsumeOptions],
    ) -> None:
        """Like ``consume``, with the same options, but calls ``handler(batch)``.

        A batch is a list of up to ``batch_size`` events, by default 100. With a ``codec``, it has
        a pair ``(value, event)`` for each event that is not ignored, and is never empty. If a batch
        fails, ``on_error`` receives its first event, and its events are delivered again as batches
        of one.
        """
        if options.get("batch_size", 0) == 0:
            options["batch_size"] = DEFAULT_BATCH_SIZE
        await self._consume(group, handler, True, codec=codec, **options)

    async def _consume(
        self: Any,
        group: str,
        handler: Callable[..., object],
        takes_batches: bool,
        /,
        *,
        codec: EventCodec[Any] | None,
        prefix: Prefix = ...,
        data_classes: Classes = ...,
        types: Texts = ...,
        subjects: Texts = ...,
        on_removal: Callable[[RemovalNotice], object] | None = None,
        on_error: Callable[[Exception, SourcedEvent], object] | None = None,
        on_state: OnState = None,
        stop: _Stop | None = None,
        timeout_ms: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None:
        from kimberlite._generated_worker_options import pack_worker

        for name, value, method, kind in (
            ("codec", codec, "decode", "an EventCodec"),
            ("on_removal", on_removal, "__call__", "a function"),
            ("on_error", on_error, "__call__", "a function"),
            ("stop", stop, "is_set", "an Event"),
        ):
            if value is not None and not hasattr(value, method):
                raise TypeError(f"{name} must be {kind}, not {type(value).__name__}")
        handle = _dispatcher(handler, codec, on_removal, takes_batches)
        wanted = packed_filter(with_old_types(types, codec), subjects, prefix, data_classes)
        packed = pack_worker(options, on_removal is not None)
        if options.get("batch_size") and not takes_batches:
            raise InvalidArgumentError("batch_size requires consume_batches")
        opened = self._opener(_Worker, True, on_state)
        joining = following.join(self._handle, group, wanted, packed, timeout_ms, opened)
        if stop is None:
            worker = await self._queue.run(joining)
        elif (worker := await run_until(self._queue, joining, stop.is_set)) is None:
            return
        callbacks, limit_ms = AsyncCallbacks(), options.get("handler_timeout_ms", 0)
        async with worker:
            # A handler's exceptions are settled, so only a stop can leave an event unsettled.
            worker.report_stop()
            try:
                await callbacks.supervise(
                    partial(worker.run, callbacks, handle, takes_batches, limit_ms, on_error, stop)
                )
            except BaseException as error:
                # A coroutine that is being destroyed cannot wait.
                if not isinstance(error, GeneratorExit):
                    with suppress(KimberliteError):
                        await worker.leave()
                raise
            await worker.leave()

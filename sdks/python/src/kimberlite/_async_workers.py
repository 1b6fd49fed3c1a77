"""Runs a handler as a member of a worker group. The library decides what it receives, and when."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Callable, Final, TypeVar, cast, overload

from kimberlite import _following as following
from kimberlite._async_runtime import complete, run_until
from kimberlite._async_subscriptions import AsyncSubscription, OnState
from kimberlite._error_base import KimberliteError
from kimberlite._filters import Classes, Texts, packed_filter
from kimberlite._generated import SystemEventType

if TYPE_CHECKING:
    from typing_extensions import Protocol, Unpack

    from kimberlite._event_codec import EventCodec
    from kimberlite._events import SourcedEvent
    from kimberlite._generated_worker_options import WorkerOptions
    from kimberlite.admin import RemovalNotice

    class _Stop(Protocol):
        def is_set(self) -> bool: ...


E = TypeVar("E")

# Setting a threading.Event cannot wake a wait inside the library.
_STOP_CHECK_MS: Final = 100


class _Worker(AsyncSubscription):
    async def run(
        self,
        handle: Callable[[SourcedEvent], object],
        on_error: Callable[[Exception, SourcedEvent], object] | None,
        stop: _Stop | None,
    ) -> None:
        stopped: Callable[[], bool] = bool if stop is None else stop.is_set
        while not stopped():
            page = await self.next_page(None if stop is None else _STOP_CHECK_MS)
            if page is None or stopped():
                continue
            event = cast("SourcedEvent", page[0])
            error = await complete(handle, event)
            if error is not None:
                if stopped():
                    return
                if on_error is not None and (fatal := await complete(on_error, error, event)):
                    raise fatal
            following.settle(self._handle, error)

    async def leave(self) -> None:
        await self._queue.run(following.leave(self._handle))


def _dispatcher(
    handler: Callable[..., object],
    codec: EventCodec[Any] | None,
    on_removal: Callable[[RemovalNotice], object] | None,
) -> Callable[[SourcedEvent], object]:
    from inspect import signature

    from kimberlite.admin import parse_removal_notice

    # Otherwise this mistake would fail, and perhaps park, every event.
    arguments = ["event"] if codec is None else ["value", "event"]
    try:
        # Some built-in functions have no signature.
        with suppress(ValueError):
            signature(handler, follow_wrapped=False).bind(*arguments)
    except TypeError:
        raise TypeError(f"handler must be a function of ({', '.join(arguments)})") from None

    def handle(event: SourcedEvent) -> object:
        if on_removal is not None and event.type == SystemEventType.REMOVAL:
            return on_removal(parse_removal_notice(event.data.decode()))
        if codec is None:
            return handler(event)
        value = codec.decode(event)
        return None if value is None else handler(value, event)

    return handle


class AsyncWorkerMethods:
    """A base class of the client."""

    @overload
    async def consume(
        self,
        group: str,
        handler: Callable[[SourcedEvent], object],
        *,
        codec: None = None,
        prefix: str = "",
        data_classes: Classes = None,
        types: Texts = None,
        subjects: Texts = None,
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
        prefix: str = "",
        data_classes: Classes = None,
        types: Texts = None,
        subjects: Texts = None,
        on_removal: Callable[[RemovalNotice], object] | None = None,
        on_error: Callable[[Exception, SourcedEvent], object] | None = None,
        on_state: OnState = None,
        stop: _Stop | None = None,
        timeout_ms: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    async def consume(
        self: Any,
        group: str,
        handler: Callable[..., object],
        *,
        codec: EventCodec[Any] | None = None,
        prefix: str = "",
        data_classes: Classes = None,
        types: Texts = None,
        subjects: Texts = None,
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
        ``follow``, and ``timeout_ms`` applies to joining. See also ``WorkerOptions``::

            await client.consume("billing", bill, prefix="orders", max_attempts=5)

        If the handler raises an Exception, the event is retried, and parked after
        ``max_attempts``. ``on_error(error, event)`` receives each failure, and can end the call by
        raising. ``on_removal(notice)`` deletes the program's copies of removed events. With
        asyncio, all of these may be coroutine functions.

        Setting ``stop``, an Event of threading or asyncio, lets the current handler finish, commits
        the progress and returns. Ctrl-C and cancellation also interrupt the handler, whose event is
        then delivered again. Closing the client raises ClosedError.
        """
        from kimberlite._generated_worker_options import pack_worker

        for name, value, method, kind in (
            ("codec", codec, "decode", "an EventCodec"),
            ("on_removal", on_removal, "__call__", "a function"),
            ("on_error", on_error, "__call__", "a function"),
            ("stop", stop, "is_set", "an Event"),
        ):
            if value is not None and not hasattr(value, method):
                raise TypeError(f"{name} must be {kind}, not {type(value).__name__}")
        handle = _dispatcher(handler, codec, on_removal)
        wanted = packed_filter(types, subjects, prefix, data_classes)
        packed = pack_worker(options, on_removal is not None)
        opened = self._opener(_Worker, True, on_state)
        joining = following.join(self._handle, group, wanted, packed, timeout_ms, opened)
        if stop is None:
            worker = await self._queue.run(joining)
        elif (worker := await run_until(self._queue, joining, stop.is_set)) is None:
            return
        async with worker:
            try:
                await worker.run(handle, on_error, stop)
            except BaseException as error:
                # A coroutine that is being destroyed cannot wait.
                if not isinstance(error, GeneratorExit):
                    with suppress(KimberliteError):
                        await worker.leave()
                raise
            await worker.leave()

"""Subscriptions, followers and named readers."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from math import ceil
from typing import Any, Callable, Optional, Self, cast

from kimberlite import _following as following
from kimberlite._async_runtime import AsyncQueue, iterate
from kimberlite._clock import now
from kimberlite._deliveries import EventBuffer
from kimberlite._events import Event, Place, SourcedEvent
from kimberlite._generated import ClosedError, SubscriptionState
from kimberlite._generated_abi import FOREVER
from kimberlite._handles import AnyClient, AnySubscription
from kimberlite._native import u64
from kimberlite._pages import Page

OnState = Optional[Callable[[SubscriptionState], object]]
"""A function that receives each change of a subscription's state."""


class AsyncSubscription(AnySubscription):
    """A stream's events, delivered as they are committed.

    Iterate over it, or call ``next_page``. All loops and calls share one position, and each event
    is delivered once: after a reconnect, a ``break``, a timeout, a cancellation or Ctrl-C, the next
    call continues with the next event. Once the subscription or its client is closed, from any
    thread, they raise ClosedError.
    """

    _buffer: EventBuffer

    def __init__(
        self, client: AnyClient, queue: AsyncQueue, sourced: bool, on_state: OnState, handle: int
    ) -> None:
        """Created by a client."""
        start = following.place_of(handle)
        if start is None:
            raise ClosedError("the subscription is closed")
        super().__init__(client, handle, EventBuffer(handle, start, sourced))
        self._queue = queue
        self._on_state = on_state
        self._latest_state: SubscriptionState | None = None
        # The state whose callback was interrupted. Only one thread can pop it from a list.
        self._unreported: list[SubscriptionState] = []

    @property
    def place(self) -> Place:
        """The place after the last delivered event, even after ``close``.

        Pass it to ``follow`` to resume; for a single stream, use its offset. When ``next_page``
        returns None, the place has also moved past filtered events. With several consumers, another
        one may still be processing an earlier event.
        """
        return self._buffer.place

    @property
    def state(self) -> SubscriptionState:
        """Whether it is catching up, caught up, disconnected or closed; consuming updates it."""
        return self._buffer.state

    @property
    def at_transaction_end(self) -> bool:
        """Whether the last delivered event completes its append or transaction."""
        return self._buffer.at_transaction_end

    async def next_page(self, timeout_ms: int | None = None) -> Page | None:
        """Returns the next events as soon as there are any, or None if none arrive in time.

        A page never ends inside a transaction. At the end of a bounded subscription, the result is
        None and ``state`` is CLOSED.
        """
        deadline_s = None
        if timeout_ms is not None and u64(timeout_ms, "timeout_ms") != FOREVER:
            deadline_s = now() + timeout_ms / 1000
        while (offered := await self._offer(True, deadline_s)) is not None:
            for page in offered:
                return cast("Page", page)
        self._buffer.skip_filtered()
        return None

    async def _offer(
        self, whole: bool = False, deadline_s: float | None = None
    ) -> Iterator[Any] | None:
        """Waits until the buffer offers events; returns None at the deadline or the end."""
        while True:
            await self._queue.checkpoint()
            while self._unreported:
                await self._report_again()
            step = self._buffer.advance(whole)
            if not isinstance(step, int):
                return step
            if isinstance(step, SubscriptionState):
                await self._report(step)
                continue
            left_ms = FOREVER
            if deadline_s is not None:
                left_ms = min(ceil((deadline_s - now()) * 1000), FOREVER)
                if left_ms <= 0:
                    return None
            await self._queue.run(following.wait(self._handle, step, left_ms))

    async def _report(self, state: SubscriptionState) -> None:
        if self._on_state is None:
            return
        try:
            self._latest_state = state
            self._buffer.skip_filtered()
            await self._queue.notify(self._on_state, state)
        except BaseException as error:
            if not isinstance(error, Exception):
                self._unreported.append(state)
            raise

    async def _report_again(self) -> None:
        try:
            state = self._unreported.pop()
        except IndexError:
            return
        if state is self._latest_state and self.state is not SubscriptionState.CLOSED:
            await self._report(state)

    def __aiter__(self) -> AsyncGenerator[Event, None]:
        return iterate(self._queue, self._offer, self._buffer.withdraw)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class AsyncFollower(AsyncSubscription):
    """The events of many streams, by position, stream id and offset; each is a ``SourcedEvent``."""

    def __aiter__(self) -> AsyncGenerator[SourcedEvent, None]:
        return cast("AsyncGenerator[SourcedEvent, None]", super().__aiter__())


class AsyncNamedReader(AsyncFollower):
    """A follower whose place the database keeps. Closing it releases it for the next owner."""

    async def commit(self, handled: Event | Place, *, timeout_ms: int | None = None) -> None:
        """Durably records that everything up to an event, or before a place, is processed.

        The next owner receives all later events. Committing an earlier place has no effect. Raises
        ReaderTakenError if the lease was lost; no further event is delivered then.
        """
        try:
            await self._queue.run(following.commit(self._handle, handled, timeout_ms))
        except BaseException:
            self._buffer.check_lease()
            raise

"""The subscriptions, followers and named readers of the asyncio client."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING, cast

from kimberlite import _following as following
from kimberlite import _operations as operations
from kimberlite._handles import AnyClient, AnyEventSubscription
from kimberlite._loops import LoopQueue
from kimberlite.types import Event, Page, Place, SourcedEvent

if TYPE_CHECKING:
    from typing_extensions import Self


class AsyncSubscription(AnyEventSubscription):
    """A stream's events, delivered as they are committed.

    Iterate over it; closing it, from any thread, ends the iteration.

    It survives reconnects, and neither skips nor repeats an event: after a loop that was left
    early, or a call that was cancelled, the next one continues at the same point.
    """

    def __init__(
        self, client: AnyClient, queue: LoopQueue, handle: int, filtered: bool = False
    ) -> None:
        """Created by a client."""
        super().__init__(client, handle, filtered)
        self._queue = queue

    async def next_page(self, timeout_ms: int | None = None) -> Page | None:
        """Returns the next events as soon as there are any, or None if none arrive in time."""
        return self._delivered(await self._next_page(timeout_ms))

    async def _next_page(self, timeout_ms: int | None) -> Page | None:
        await self._queue.settle(self._handle)
        waiting_page = self._feed.take()
        if waiting_page is not None:
            return waiting_page
        return await self._queue.run(
            operations.subscription_next(
                self._handle, timeout_ms, self._feed.batches, self._feed.filtered
            )
        )

    async def __aiter__(self) -> AsyncGenerator[Event, None]:
        while True:
            for event in self._feed.events():
                yield event
            page = await self._next_page(None)
            if page is not None:
                self._feed.iterate(page)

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
        """Stores that an event and all before it are handled, or all before a place.

        It returns once that is durable. The next owner gets every later event, even those that this
        one has seen. A place before the stored one changes nothing. Raises ReaderTakenError if the
        reader has another owner by now.
        """
        await self._queue.run(following.commit(self._handle, handled, timeout_ms))


__all__ = ["AsyncFollower", "AsyncNamedReader", "AsyncSubscription"]

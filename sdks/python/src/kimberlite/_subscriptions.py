"""The subscriptions, followers and named readers of the synchronous client."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, cast

from kimberlite import _following as following
from kimberlite import _operations as operations
from kimberlite._handles import AnyEventSubscription
from kimberlite._queues import run
from kimberlite.types import Event, Page, Place, SourcedEvent

if TYPE_CHECKING:
    from typing_extensions import Self


class Subscription(AnyEventSubscription):
    """A stream's events, delivered as they are committed.

    Iterate over it; closing it, from any thread, ends the iteration.

    It survives reconnects, and neither skips nor repeats an event: after a loop that was left
    early, or a call that was interrupted, the next one continues at the same point.
    """

    def next_page(self, timeout_ms: int | None = None) -> Page | None:
        """Returns the next events as soon as there are any, or None if none arrive in time."""
        return self._delivered(self._next_page(timeout_ms))

    def _next_page(self, timeout_ms: int | None) -> Page | None:
        waiting_page = self._feed.take()
        if waiting_page is not None:
            return waiting_page
        return run(
            operations.subscription_next(
                self._handle, timeout_ms, self._feed.batches, self._feed.filtered
            )
        )

    def __iter__(self) -> Iterator[Event]:
        while True:
            yield from self._feed.events()
            page = self._next_page(None)
            if page is not None:
                self._feed.iterate(page)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Follower(Subscription):
    """The events of many streams, by position, stream id and offset; each is a ``SourcedEvent``."""

    def __iter__(self) -> Iterator[SourcedEvent]:
        return cast("Iterator[SourcedEvent]", super().__iter__())


class NamedReader(Follower):
    """A follower whose place the database keeps. Closing it releases it for the next owner."""

    def commit(self, handled: Event | Place, *, timeout_ms: int | None = None) -> None:
        """Stores that an event and all before it are handled, or all before a place.

        It returns once that is durable. The next owner gets every later event, even those that this
        one has seen. A place before the stored one changes nothing. Raises ReaderTakenError if the
        reader has another owner by now.
        """
        run(following.commit(self._handle, handled, timeout_ms))


__all__ = ["Follower", "NamedReader", "Subscription"]

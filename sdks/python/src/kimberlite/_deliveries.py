"""The buffer of a subscription, which polls the library for pages and changes of state."""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from itertools import takewhile
from operator import itemgetter
from typing import Any, Union

from kimberlite._buffers import EMPTY, Buffer, Offer
from kimberlite._clock import now
from kimberlite._events import Place
from kimberlite._generated import DeliveryAction, SubscriptionState
from kimberlite._generated_abi import (
    DELIVERY,
    FOREVER,
    POLL_BUFFERED,
)
from kimberlite._memory import OwnedPage, assign
from kimberlite._native import check, quick
from kimberlite._pages import decode_page

_DeliveryOut: Any = ctypes.c_char * DELIVERY.size
_ALWAYS = float("inf")


class _Poll:
    """The outputs of a poll. They outlive an interrupted call, which the next one completes."""

    def __init__(self) -> None:
        self.time = now()
        self.delivery = _DeliveryOut()
        self.page = OwnedPage()


class EventBuffer(Buffer[Union[SubscriptionState, int, None]]):
    """Its ``advance`` returns events, a new state to report, a ticket, or None at the end."""

    def __init__(self, handle: int, start: Place, sourced: bool) -> None:
        super().__init__("subscription")
        self._handle = handle
        self._sourced = sourced
        self._stream_id = start.stream_id
        self._poll: _Poll | None = None
        # The place and the state before the buffered page, and the state after it.
        self._place = self._scanned = start
        self._state = self._page_state = SubscriptionState.CATCHING_UP
        # Until when a named reader may deliver events without checking its lease.
        self._valid_until = 0.0

    @property
    def place(self) -> Place:
        """The place after the last delivered event."""
        with self._lock:
            if not (index := self._offer.index):
                return self._place
            place: Place = self._offer.batch._place_after(index - 1, self._stream_id)
            return place

    @property
    def state(self) -> SubscriptionState:
        """The state as of the last delivered event."""
        with self._lock:
            if self._closed:
                return SubscriptionState.CLOSED
            return self._state if self._offer is EMPTY or self._offer.has_more else self._page_state

    @property
    def at_transaction_end(self) -> bool:
        """Whether the last delivered event was the last of its transaction."""
        offer = self._offer
        return offer is EMPTY or bool(offer.batch._is_boundary(offer.index))

    def skip_filtered(self) -> None:
        """Moves the place past the events that did not match, unless events are buffered."""
        with self._lock:
            if self._offer is EMPTY:
                self._place = self._scanned

    def check_lease(self) -> None:
        """Delivers nothing more until the library has confirmed the lease."""
        with self._lock:
            self._valid_until = 0.0
            self._offer.withdraw()

    def _advance(self, whole: bool) -> Iterator[Any] | SubscriptionState | int | None:
        if self._poll is not None:
            action = DELIVERY.unpack(self._poll.delivery)[0]
            # Other responses can be requested again, and the interrupt may have preceded the call.
            if action in (DeliveryAction.PAGE, DeliveryAction.STATE):
                self._poll.time = 0.0
                if (step := self._apply(self._poll)) is not None:
                    return step
        expired = now() >= self._valid_until
        if (expired or not self._offer.has_more) and (
            step := self._apply(self._polled())
        ) is not None:
            if self._state is SubscriptionState.CLOSED:
                self.skip_filtered()
                return step if isinstance(step, SubscriptionState) else None
            return step
        self._offer = self._offer.following(whole)
        if self._valid_until == _ALWAYS:
            return self._offer.items
        # This reads the clock before it takes each event, without running Python code.
        valid = takewhile(self._valid_until.__gt__, iter(now, None))
        return map(itemgetter(1), zip(valid, self._offer.items))

    def _polled(self) -> _Poll:
        buffered = self._offer.has_more
        if not buffered and self._offer is not EMPTY:
            self._place = self._scanned = self.place
            self._state, self._offer = self._page_state, EMPTY
        poll = self._poll = _Poll()
        detail = ctypes.c_void_p()
        outputs = poll.delivery, ctypes.byref(poll.page), ctypes.byref(detail)
        code = quick.kmb_subscription_poll(self._handle, POLL_BUFFERED if buffered else 0, *outputs)
        if code:
            # The page is kept only for ``place``: every further poll fails too.
            self.check_lease()
            self._state = self._page_state = SubscriptionState.CLOSED
            check(code, detail)
        return poll

    def _apply(self, poll: _Poll) -> SubscriptionState | int | None:
        """Applies the response to a poll; returns None if events may be delivered."""
        action, state, ticket, valid_ms, *place = DELIVERY.unpack(poll.delivery)
        if action in (DeliveryAction.WAIT, DeliveryAction.STATE):
            self._valid_until = 0.0
            if self._offer is EMPTY:
                self._scanned = Place._make(place)
            if action == DeliveryAction.WAIT:
                self._poll = None
                return int(ticket)
            self._state, self._poll = SubscriptionState(state), None
            return self._state
        self._valid_until = _ALWAYS if valid_ms == FOREVER else poll.time + valid_ms / 1000
        if action == DeliveryAction.PAGE:
            # A page that the program keeps must not hold back the next ones, so it is a copy.
            offer = Offer(decode_page(poll.page.value, self._sourced, None))
            self._page_state = SubscriptionState(state)
            assign((self, "_offer", offer), (self, "_poll", None))
        self._poll = None
        return None

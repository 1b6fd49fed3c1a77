"""Passes events to the application's hook, which every write calls before it packs them."""

# Annotations are not postponed here, because typing would compile them and slow down the import.
from collections.abc import Iterable
from types import CoroutineType
from typing import Callable, Union

from kimberlite._attributes import Appendable, NewEvent
from kimberlite._batches import data_of, listed
from kimberlite._events import StreamId

BeforeWrite = Callable[[NewEvent, Union[StreamId, str]], NewEvent]
"""Receives an event and its stream, and returns the event to write. It raises to reject it."""


def hooked(
    before_write: BeforeWrite, events: Iterable[Appendable], stream: Union[StreamId, str]
) -> list[NewEvent]:
    """Returns the hook's result for each event."""
    results: list[NewEvent] = []
    for index, event in enumerate(listed(events, "events")):
        given = event if isinstance(event, NewEvent) else NewEvent(data_of(event, index))
        result: object = before_write(given, stream)
        if isinstance(result, CoroutineType):
            result.close()
            raise TypeError("before_write must not be a coroutine function")
        # If None meant "unchanged", a hook that lacks its return would store unmasked data.
        if not isinstance(result, NewEvent):
            raise TypeError(f"before_write must return a NewEvent, not {type(result).__name__}")
        results.append(result)
    return results

"""Events as CloudEvents in JSON, which the library reads and writes."""

from __future__ import annotations

import ctypes
from typing import Callable

from kimberlite._attributes import NewEvent
from kimberlite._batches import packed
from kimberlite._events import Event
from kimberlite._memory import OwnedPage
from kimberlite._native import check, quick, u64, utf8, waiting
from kimberlite._pages import Page, decode_page


def from_cloud_events(json: str | bytes) -> list[NewEvent]:
    """Reads one CloudEvent in JSON, or an array of them, as events to append.

    ``id``, ``type``, ``subject`` and ``time`` become attributes, and ``data`` or ``data_base64``
    the data. All other members, such as ``source``, become the metadata. InvalidArgumentError names
    the event and the member that is wrong.
    """
    if not isinstance(json, (str, bytes)):
        raise TypeError(f"json must be a str or bytes, not {type(json).__name__}")
    text = utf8(json, "json") if isinstance(json, str) else json
    page = page_from(waiting.kmb_from_cloud_events, text, len(text))
    return [event.to_new_event() for event in page]


def to_cloud_event(event: Event, source: str) -> str:
    """Writes an event that was read as a CloudEvent, in one line of JSON.

    ``source`` is a URI such as ``/clinic/visits``; one in the event's metadata takes precedence. An
    event without an id gets one from its offset and commit time. The default type is
    ``kimberlite.event``.
    """
    if not isinstance(event, Event):
        raise TypeError(f"event must be an Event that was read, not {type(event).__name__}")
    offset, time = u64(event.offset, "event.offset"), u64(event.timestamp_ns, "event.timestamp_ns")
    data, lens, count, attributes = packed([event.to_new_event()])
    uri = utf8(source, "source")
    arguments = data, len(data), lens, count, attributes, offset, time, uri, len(uri)
    return str(page_from(quick.kmb_to_cloud_events_at, *arguments).data, "utf-8")


def page_from(function: Callable[..., int], *arguments: object) -> Page:
    """Calls a function of the library that gives a page."""
    page, detail = OwnedPage(), ctypes.c_void_p()
    check(function(*arguments, ctypes.byref(page), ctypes.byref(detail)), detail)
    return decode_page(page.value, False, None)


__all__ = ["from_cloud_events", "to_cloud_event"]

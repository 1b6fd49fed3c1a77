"""Databases for tests: each test gets its own, in memory, with erasure allowed.

With pytest, use the fixture ``kimberlite_client``, which comes with the installed package. If
plugins are not loaded automatically, add ``pytest_plugins = ["kimberlite_pytest"]`` to conftest.py.
Without pytest, use ``database()``.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator

from kimberlite._attributes import NewEvent, values_of
from kimberlite._before_write import BeforeWrite
from kimberlite._events import Offset, SourcedEvent, attribute_dict
from kimberlite.client import Client


@contextlib.contextmanager
def database(tenant_id: int = 1, *, before_write: BeforeWrite | None = None) -> Generator[Client]:
    """Opens a client with its own in-memory database; both are closed at the end of the block."""
    with Client.connect(
        ["memory:?allow_removal=lazy"], tenant_id, before_write=before_write
    ) as client:
        yield client


def recorded_event(
    event: NewEvent,
    offset: int = 0,
    timestamp_ns: int = 0,
    *,
    stream: str = "test",
    stream_id: int = 1,
    position: int = 1,
    written_by: str | None = None,
    acting_for: str | None = None,
    purpose: str | None = None,
) -> SourcedEvent:
    """Returns an event as a follower would, to test a handler or a codec without a database."""
    recorded = SourcedEvent(Offset(offset), event.data, timestamp_ns)
    origin = stream_id, stream, written_by, acting_for, purpose
    vars(recorded).update(attribute_dict(values_of(event)), _origin=origin, _position=position)
    return recorded


__all__ = ["database", "recorded_event"]

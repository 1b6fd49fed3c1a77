"""Events as dataclasses or Pydantic models, and commands that load a state, decide and append."""

from kimberlite._aggregates import (
    Aggregate,
    AggregatePart,
    Snapshot,
    execute_all,
    execute_all_async,
)
from kimberlite._event_codec import EventCodec, EventDecodeError

__all__ = [
    "Aggregate",
    "AggregatePart",
    "EventCodec",
    "EventDecodeError",
    "Snapshot",
    "execute_all",
    "execute_all_async",
]

"""Events as dataclasses or Pydantic models, and commands that load a state, decide and append."""

from kimberlite._aggregates import Aggregate, Snapshot
from kimberlite._event_codec import EventCodec, EventDecodeError

__all__ = ["Aggregate", "EventCodec", "EventDecodeError", "Snapshot"]

"""Events, and the numbers that locate them."""

# Annotations are not postponed here, because typing would compile them and slow down the import.
from typing import TYPE_CHECKING, Any, NamedTuple, NewType, Optional

from kimberlite._attributes import HasAttributes, NewEvent, Values, new_event_of, utc

if TYPE_CHECKING:
    import datetime

StreamId = NewType("StreamId", int)
"""A stream's id."""

Offset = NewType("Offset", int)
"""An event's number within its stream, counted from 0 without gaps."""

Position = NewType("Position", int)
"""A point in the database's history: an opaque number that only grows."""


class Place(NamedTuple):
    """A point in the order of a tenant's events; the events from it on come next.

    The order is by position, then stream id, then offset, and places compare in the same way.
    """

    position: Position
    """A position."""
    stream_id: StreamId
    """A stream within that position."""
    offset: Offset
    """An offset of that stream."""


class _EventFields(NamedTuple):
    offset: Offset
    """Its offset in the stream."""
    data: bytes
    """Its bytes."""
    timestamp_ns: int
    """When it was committed, in nanoseconds since the Unix epoch."""


class Event(_EventFields, HasAttributes):
    """One event of a stream.

    It is a named tuple of ``offset``, ``data`` and ``timestamp_ns``: only these are unpacked and
    compared. Its attributes are properties, which are None if it lacks them. Only the events of a
    filter or a follower say where they are and who wrote them: see ``SourcedEvent``.
    """

    __slots__ = ()

    @property
    def timestamp(self) -> "datetime.datetime":
        """When it was committed, in UTC, to the microsecond."""
        return utc(self.timestamp_ns)

    @property
    def stream_id(self) -> Optional[StreamId]:
        """Its stream, if it is a ``SourcedEvent``."""
        return None

    @property
    def stream(self) -> Optional[str]:
        """The name of its stream, if it is a ``SourcedEvent``."""
        return None

    @property
    def position(self) -> Optional[Position]:
        """The position of its append, if it is a ``SourcedEvent``."""
        return None

    @property
    def written_by(self) -> Optional[str]:
        """The principal who wrote it, if it is a ``SourcedEvent``."""
        return None

    @property
    def acting_for(self) -> Optional[str]:
        """The person for whom it was written, if it is a ``SourcedEvent``."""
        return None

    @property
    def purpose(self) -> Optional[str]:
        """Why it was written, if it is a ``SourcedEvent``."""
        return None

    @property
    def next_place(self) -> Optional[Place]:
        """The place right after it, if it is a ``SourcedEvent``."""
        return None

    @property
    def identity(self) -> Optional[str]:
        """A key that no other event has, if it is a ``SourcedEvent``."""
        return None

    def to_new_event(self) -> NewEvent:
        """Returns its data and attributes, to append them to another stream."""
        return new_event_of(self.data, self._values)


class EventWithAttributes(Event):
    """An event with room for attributes, which makes it larger than those without."""

    if not TYPE_CHECKING:
        # These replace the properties, so that reading them is a lookup in the event's dict.
        type = subject = None

        def __setattr__(self, name: str, value: object) -> None:
            if name in ("type", "subject"):
                raise AttributeError(f"the {name} of an event cannot be changed")
            super().__setattr__(name, value)

    @property
    def _values(self) -> Values:
        return ((self.type or "").encode(), (self.subject or "").encode(), *self._extras)

    def _replace(self, /, **fields: Any) -> Event:  # type: ignore[override]  # pyright: ignore[reportIncompatibleMethodOverride]
        event = tuple.__new__(type(self), Event(*self)._replace(**fields))
        vars(event).update(vars(self))
        return event

    __replace__ = _replace  # type: ignore[assignment]  # pyright: ignore[reportAssignmentType]

    def __repr__(self) -> str:
        return f"{repr(Event(*self))[:-1]}{self._shown_attributes()})"


# Error messages name the class as programs know it.
EventWithAttributes.__name__ = "Event"


def attribute_dict(values: Values) -> dict[str, Any]:
    """Returns the dict of an event with these encoded attributes."""
    kind, subject = values[0].decode() or None, values[1].decode() or None
    return {"type": kind, "subject": subject, "_extras": values[2:]}


class SourcedEvent(EventWithAttributes):
    """An event of a filter or a follower, which also says where it is and who wrote it.

    As with every event, ``==`` compares only the offset, the data and the commit time.
    """

    # The fields of a Source; a plain tuple is cheaper to create and to collect.
    _origin: tuple[int, str, Optional[str], Optional[str], Optional[str]]
    _position: Position

    @property
    def stream_id(self) -> StreamId:
        """Its stream."""
        return StreamId(self._origin[0])

    @property
    def stream(self) -> str:
        """The name of its stream."""
        return self._origin[1]

    @property
    def position(self) -> Position:
        """The position of its append, which other events may share."""
        return self._position

    @property
    def written_by(self) -> Optional[str]:
        """The principal of the writer's token; None if the database did not record it."""
        return self._origin[2]

    @property
    def acting_for(self) -> Optional[str]:
        """The person for whom it was written, as the writer claims."""
        return self._origin[3]

    @property
    def purpose(self) -> Optional[str]:
        """Why it was written, as the writer claims."""
        return self._origin[4]

    @property
    def next_place(self) -> Place:
        """The place right after it, to follow from or to commit."""
        return Place(self._position, self.stream_id, Offset(self.offset + 1))

    @property
    def identity(self) -> str:
        """Its stream id, offset and commit time, joined by hyphens.

        No other event has this identity, even after a restore or in a recreated stream.
        """
        return f"{self._origin[0]}-{self.offset}-{self.timestamp_ns}"

    def __repr__(self) -> str:
        return f"Sourced{super().__repr__()[:-1]}, stream={self.stream!r})"

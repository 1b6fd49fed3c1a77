"""The attributes of events: what a program gives and gets, and the bytes that are stored."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from struct import Struct
from typing import TYPE_CHECKING, Any, Callable, Final, Union

from kimberlite._generated import Attribute, InvalidArgumentError
from kimberlite._native import utf8

if TYPE_CHECKING:
    import datetime
    from uuid import UUID

Data = Union[bytes, bytearray, memoryview]
"""The data of an event to append."""

Values = tuple[bytes, ...]
"""An event's stored value of each attribute, in the order of their numbers; empty if absent."""

BITS: Final = tuple(1 << attribute for attribute in Attribute)
NO_VALUES: Final[Values] = (b"",) * len(BITS)

_TYPE, _SUBJECT, _EXTRAS = range(3)
# Indexes into the extras.
_EVENT_ID, _TIME, _METADATA = range(len(BITS) - _EXTRAS)
_NANOSECONDS: Final = Struct("<q")
_encode: Final = str.encode
_I64_END: Final = 2**63

NO_EXTRAS: Final[Values] = NO_VALUES[_EXTRAS:]
"""The values after the type and the subject, for an event that has none of them."""


@cache
def _json_encoder() -> Callable[[object], str]:
    import json

    return json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


@cache
def _epoch_and_microsecond() -> tuple[datetime.datetime, datetime.timedelta]:
    import datetime

    return datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc), datetime.timedelta(0, 0, 1)


def utc(time_ns: int) -> datetime.datetime:
    """Returns a time in UTC, rounded down to the microseconds of Python's own type."""
    epoch, microsecond = _epoch_and_microsecond()
    return epoch + microsecond * (time_ns // 1000)


class HasAttributes:
    """The attributes of a new event, or of one that was read; each is decoded when accessed."""

    __slots__ = ()

    # This has no annotation, because pydantic would take it for a field of the named tuple Event.
    _extras = NO_EXTRAS

    @property
    def _values(self) -> Values:
        return NO_VALUES

    @property
    def type(self) -> str | None:
        """What has happened, such as ``visit.created``."""
        return self._values[_TYPE].decode() or None

    @property
    def subject(self) -> str | None:
        """Whom or what it is about, such as ``patient/7``."""
        return self._values[_SUBJECT].decode() or None

    @property
    def event_id(self) -> str | None:
        """The writer's id for it."""
        return self._extras[_EVENT_ID].decode() or None

    @property
    def time(self) -> datetime.datetime | None:
        """When it happened, in UTC, rounded down to the microsecond."""
        time_ns = self.time_ns
        return None if time_ns is None else utc(time_ns)

    @property
    def time_ns(self) -> int | None:
        """When it happened, in nanoseconds since the Unix epoch; negative before it."""
        value = self._extras[_TIME]
        return _NANOSECONDS.unpack(value)[0] if value else None

    @property
    def metadata(self) -> dict[str, Any] | None:
        """Its metadata, as a new dict on each access."""
        import json

        text = self.metadata_json
        return None if text is None else json.loads(text)

    @property
    def metadata_json(self) -> str | None:
        """Its metadata as the text of a JSON object, exactly as it is stored."""
        return self._extras[_METADATA].decode() or None

    def _shown_attributes(self) -> str:
        """Returns those that are present, as further arguments in a repr."""
        found = {
            "type": self.type,
            "subject": self.subject,
            "event_id": self.event_id,
            "time_ns": self.time_ns,
            "metadata": self.metadata_json,
        }
        return "".join(f", {name}={value!r}" for name, value in found.items() if value is not None)


class NewEvent(HasAttributes):
    """An event to append: its data, and any of the attributes. It cannot be changed.

    ``type``, ``subject`` and ``event_id`` have up to 255 bytes each, without control characters.
    Give the time either as ``time``, with a time zone, or as ``time_ns``; it must lie in the years
    1678 to 2261. ``metadata`` is a mapping, or the text of a JSON object, of up to 16 KiB. Empty
    text is the same as None. The append checks the limits::

        client.append(visits, [NewEvent(b'{"room": 7}', type="visit.created", subject="patient/7")])

    ``copy.replace(event, data=b"{}")`` returns a changed copy.
    """

    __slots__ = ("_data", "_extras", "_subject", "_type")

    def __init__(
        self,
        data: Data,
        *,
        type: str | None = None,  # noqa: A002 -- the attribute's name in every language.
        subject: str | None = None,
        event_id: str | UUID | None = None,
        time: datetime.datetime | None = None,
        time_ns: int | None = None,
        metadata: Mapping[str, Any] | str | None = None,
    ) -> None:
        self._data = data if isinstance(data, bytes) else _copied(data)
        try:
            self._type = b"" if type is None else _encode(type)
            self._subject = b"" if subject is None else _encode(subject)
        except TypeError, UnicodeEncodeError:
            # The slower functions name the argument in their errors.
            self._type = b"" if type is None else utf8(type, "type")
            self._subject = b"" if subject is None else utf8(subject, "subject")
        if event_id is None and time is None and time_ns is None and metadata is None:
            self._extras: Values = NO_EXTRAS
            return
        if time is not None:
            if time_ns is not None:
                raise TypeError("pass either time or time_ns, not both")
            time_ns = _nanoseconds(time)
        self._extras = (
            b"" if event_id is None else _stored_id(event_id),
            b"" if time_ns is None else _stored_time(time_ns),
            b"" if metadata is None else _stored_metadata(metadata),
        )

    @property
    def _values(self) -> Values:
        return (self._type, self._subject, *self._extras)

    @property
    def data(self) -> bytes:
        """Its bytes."""
        return self._data

    def __replace__(self, /, **changes: Any) -> NewEvent:
        """Serves ``copy.replace``, which takes the arguments of the constructor."""
        kept: dict[str, Any] = {
            "data": self._data,
            "type": self.type,
            "subject": self.subject,
            "event_id": self.event_id,
            "time_ns": None if "time" in changes else self.time_ns,
            "metadata": self.metadata_json,
        }
        return NewEvent(**{**kept, **changes})

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, NewEvent):
            return NotImplemented
        return self._data == other._data and self._values == other._values

    def __hash__(self) -> int:
        return hash((self._data, self._values))

    def __reduce__(self) -> tuple[Any, ...]:
        return new_event_of, (self._data, self._values)

    def __repr__(self) -> str:
        return f"NewEvent({self._data!r}{self._shown_attributes()})"


Appendable = Union[Data, NewEvent]
"""An event to append, with or without attributes."""


def new_event_of(data: bytes, values: Values) -> NewEvent:
    """Returns a new event with values that are already encoded."""
    event = NewEvent(data)
    event._type, event._subject = values[:_EXTRAS]  # pyright: ignore[reportPrivateUsage]
    event._extras = values[_EXTRAS:]  # pyright: ignore[reportPrivateUsage] -- of this module
    return event


def values_of(event: object) -> Values:
    """Returns the stored values of any event; plain bytes have none."""
    if isinstance(event, HasAttributes):
        return event._values  # pyright: ignore[reportPrivateUsage] -- of this module
    return NO_VALUES


def _copied(data: Data) -> bytes:
    try:
        return bytes(memoryview(data))
    except TypeError:
        kind = type(data).__name__
        raise TypeError(f"data must be bytes, bytearray or memoryview, not {kind}") from None


def _nanoseconds(time: datetime.datetime) -> int:
    import datetime

    epoch, microsecond = _epoch_and_microsecond()
    if not isinstance(time, datetime.datetime):
        kind = type(time).__name__
        raise TypeError(f"time must be a datetime, not {kind}; time_ns takes nanoseconds")
    try:
        if time.utcoffset() is None:
            raise TypeError(
                "time has no time zone; use datetime.now(timezone.utc), or astimezone() for local"
                " time"
            )
        # A Timestamp of pandas has nanoseconds, too.
        rest_ns: int = getattr(time, "nanosecond", 0)
        return (time - epoch) // microsecond * 1000 + rest_ns
    except ValueError, OverflowError:
        # This is pandas' NaT, or a Timestamp too far from the epoch for pandas to subtract.
        raise InvalidArgumentError("time is not a valid time; for no time, pass None") from None


def _stored_id(event_id: str | UUID) -> bytes:
    if not isinstance(event_id, str):
        import uuid

        if isinstance(event_id, uuid.UUID):
            event_id = str(event_id)
    return utf8(event_id, "event_id")


def _stored_time(time_ns: int) -> bytes:
    if not isinstance(time_ns, int) or isinstance(time_ns, bool):
        raise TypeError(f"time_ns must be an int, not {type(time_ns).__name__}")
    if not -_I64_END <= time_ns < _I64_END:
        raise InvalidArgumentError(
            "the event's time does not fit into 64 bits of nanoseconds; it must lie in the years"
            " 1678 to 2261"
        )
    return _NANOSECONDS.pack(time_ns)


def _stored_metadata(metadata: Mapping[str, Any] | str) -> bytes:
    if isinstance(metadata, str):
        return utf8(metadata, "metadata")
    if not isinstance(metadata, Mapping):
        raise TypeError(f"metadata must be a mapping or a str, not {type(metadata).__name__}")
    try:
        text = _json_encoder()(dict(metadata))
    except TypeError as error:
        raise TypeError(f"metadata cannot be written as JSON: {error}") from None
    except ValueError, RecursionError:
        raise InvalidArgumentError(
            "metadata cannot be written as JSON: it holds NaN, an infinity or itself, or is nested"
            " too deeply"
        ) from None
    return utf8(text, "metadata")

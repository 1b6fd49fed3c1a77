"""Converts between events and the instances of dataclasses or Pydantic models."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Callable, Final, Generic, TypeVar

from kimberlite._annotations import MismatchError
from kimberlite._attributes import NewEvent
from kimberlite._events import Event
from kimberlite._generated import InvalidArgumentError, SystemEventType
from kimberlite._generated_reasons import ErrorReason
from kimberlite._json_values import Converter, Converters, dump, parse
from kimberlite._models import is_verbatim, shape_of
from kimberlite._round_trips import compare

E = TypeVar("E")

ERASED_TYPES: Final = frozenset({SystemEventType.ERASED, SystemEventType.PLACEHOLDER})

_UNKNOWN_TYPE: Final = "the type is unknown. Register or ignore it."


class EventDecodeError(InvalidArgumentError):
    """An event that cannot be decoded. It has no cause, because that could contain event data."""

    stream: int | str | None = None
    """The id or name of the event's stream, if it is known."""
    offset: int = 0
    """The event's offset."""
    event_type: str | None = None
    """The event's stored type."""


class EventCodec(Generic[E]):
    """Maps event types to dataclasses or Pydantic 2 models, which are stored as JSON objects.

    ``upcasters`` maps an old type to a newer type and a function that converts the parsed JSON.
    The types in ``ignore``, and with ``ignore_unknown`` all unregistered ones, decode to None.

    A dataclass's fields are validated against their annotations: ``bool``, ``int``, ``float``,
    ``str``, ``bytes`` (Base64), ``datetime`` (with a time zone), ``date``, ``time``, ``timedelta``,
    ``Decimal``, ``UUID``, enums, ``Literal``, ``Any``, dataclasses, models, named tuples, lists,
    tuples, sets, dicts, and unions of which exactly one member matches; a ``Literal`` field can
    tell similar classes apart. A model follows its own configuration, except that the value of a
    ``SecretStr`` or ``SecretBytes`` is stored instead of asterisks, and a duration is read from a
    number only if the model writes numbers. To share ``bytes`` with other SDKs, a model must set
    ``ser_json_bytes`` and ``val_json_bytes`` to ``"base64"``; by default it stores them as text.

    ``encode`` rejects a value unless every field and private attribute decodes to an equal value. A
    time zone is stored as its offset. A value may take its field's type if it loses nothing, as a
    model's defaults ``discount: Decimal = 0`` and ``tags: list[str] = ()`` do. To leave a field
    out, use ``Field(exclude=True)`` in a model. In a dataclass, use
    ``field(init=False, compare=False)`` and a name that starts with an underscore.

    A key may be missing if its field has a default or allows None; in a union of models, only if it
    has a default.

    A field without a key of its own name takes the key that differs only in case, ``_`` and ``-``,
    so ``room_number`` reads another SDK's ``roomNumber``.
    """

    def __init__(
        self,
        types: Mapping[str, type[E]],
        *,
        upcasters: Mapping[str, tuple[str, Callable[[Any], Any]]] | None = None,
        ignore: Iterable[str] = (),
        ignore_unknown: bool = False,
    ) -> None:
        pending = dict(upcasters or {})
        self._newer_types = {old: new for old, (new, _) in pending.items()}
        self._ignored = ERASED_TYPES.union([ignore] if isinstance(ignore, str) else ignore)
        self._ignore_unknown = ignore_unknown
        names = [*types, *pending, *self._ignored]
        for name in names:
            if not name or names.count(name) > 1:
                raise InvalidArgumentError(f"the type {name!r} is empty or registered twice")
        self._names = {cls: name for name, cls in types.items()}
        if len(self._names) < len(types):
            raise InvalidArgumentError("a class has two types; give the old one an upcaster")
        self._decoders: dict[str | None, Callable[[bytes], E]] = {}
        # These decode only what this codec has just written.
        self._own_decoders: dict[str, Callable[[bytes], E]] = {}
        self._converters = Converters()
        for name, cls in types.items():
            self._decoders[name] = self._own_decoders[name] = _decoder_of(cls, self._converters)
            if hasattr(cls, "model_validate_json"):
                self._own_decoders[name] = partial(_decode_own_model, cls)
        while ready := [old for old, (new, _) in pending.items() if new in self._decoders]:
            for old in ready:
                new, upcast = pending.pop(old)
                self._decoders[old] = _upcasting(upcast, self._decoders[new], self._converters)
        if pending:
            raise InvalidArgumentError(f"the upcasters of {list(pending)} reach no registered type")

    def _is_registered(self, name: str) -> bool:
        return name in self._names.values()

    def _with_old_types(self, types: list[str]) -> list[str]:
        """Adds the types that upcasters convert to any of these, directly or in several steps."""
        newer = self._newer_types.items()
        added = [old for old, new in newer if new in types and old not in types]
        return self._with_old_types(types + added) if added else types

    def encode(self, value: E, **attributes: Any) -> NewEvent:
        """Returns the event to append, with further arguments of ``NewEvent`` such as ``subject``.

        Raises InvalidArgumentError if the class is not registered or a field would not decode to
        an equal value; the error names that field.
        """
        name, data, _ = self._round_trip(value)
        return NewEvent(data, type=name, **attributes)

    def _round_trip(self, value: E) -> tuple[str, bytes, E]:
        """Returns the type, the data, and the value that readers will get."""
        if (name := self._names.get(type(value))) is None:
            raise InvalidArgumentError(f"the class {type(value).__name__} is not registered")
        try:
            data = self._converters.quick_dump(value).encode()
            compare(value, decoded := self._own_decoders[name](data))
            return name, data, decoded
        except Exception:  # noqa: S110
            # The conversion below handles unusual values, and names the field of an invalid one.
            pass
        try:
            data = dump(self._converters.to_json(value)).encode()
            compare(value, decoded := self._decoders[name](data))
            return name, data, decoded
        except Exception as error:
            problem = _problem(error)
        raise InvalidArgumentError(f"cannot encode an event of type {name!r}: {problem}")

    def _read_back(self, event: NewEvent) -> E | None:
        """Returns the value that readers will get for an event from ``before_write``."""
        decoder = self._decoders.get(event.type)
        if decoder is not None:
            try:
                return decoder(event.data)
            except Exception as cause:
                problem = _problem(cause)
        elif self._ignore_unknown or event.type in self._ignored:
            return None
        else:
            problem = _UNKNOWN_TYPE
        raise InvalidArgumentError(
            f"before_write returned an event of type {event.type!r} that no load could decode:"
            f" {problem}"
        )

    def decode(self, event: Event, stream: int | str | None = None) -> E | None:
        """Returns an event's value, or None if it is erased or ignored.

        Raises EventDecodeError, which names ``stream`` or else the event's own stream.
        """
        decoder = self._decoders.get(event.type)
        if decoder is not None:
            try:
                return decoder(event.data)
            except Exception as cause:
                # Raising here would keep the cause as __context__.
                problem = _problem(cause)
        elif self._ignore_unknown or event.type in self._ignored:
            return None
        else:
            problem = _UNKNOWN_TYPE
        stream = event.stream if stream is None else stream
        where = f"offset {event.offset}" + ("" if stream is None else f" of stream {stream!r}")
        error = EventDecodeError(
            f"cannot decode the event of type {event.type!r} at {where}: {problem}"
        )
        error.reason = ErrorReason.UNKNOWN_TYPE if decoder is None else ErrorReason.INVALID_DATA
        error.stream, error.offset, error.event_type = stream, event.offset, event.type
        raise error


def _problem(error: Exception) -> str:
    if isinstance(error, MismatchError):
        return f"{error}."
    return f"its data does not match the type ({type(error).__name__})."


def _decoder_of(cls: Any, converters: Converters) -> Converter:
    if hasattr(cls, "model_validate_json"):
        return partial(_decode_model, cls)
    if not hasattr(cls, "__dataclass_fields__"):
        raise TypeError(f"{cls!r} is neither a dataclass nor a Pydantic 2 model")
    return _parsing(converters.of(cls))


def _decode_model(cls: Any, data: bytes) -> Any:
    try:
        parsed = parse(data)
    except ValueError:
        # The model may allow NaN.
        parsed = json.loads(data)

    def validate(adapted: Any) -> Any:
        return cls.model_validate_json(data if adapted is parsed else json.dumps(adapted))

    return shape_of(cls).read(parsed, validate)


def _decode_own_model(cls: Any, data: bytes) -> Any:
    return cls.model_validate_json(data) if is_verbatim(cls) else _decode_model(cls, data)


def _upcasting(upcast: Converter, decode: Converter, converters: Converters) -> Converter:
    return _parsing(lambda old: decode(dump(converters.to_json(upcast(old))).encode()))


def _parsing(convert: Converter) -> Converter:
    def decode(data: bytes) -> Any:
        if type(parsed := parse(data)) is not dict:
            raise ValueError
        return convert(parsed)

    return decode

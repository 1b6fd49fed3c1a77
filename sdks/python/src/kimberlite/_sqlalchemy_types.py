"""The dialect's types: what is reflected, and how parameters and results are converted."""

from __future__ import annotations

import json
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Callable, Final
from uuid import UUID

from sqlalchemy import types
from sqlalchemy.dialects.sqlite.json import JSONIndexType, JSONPathType
from sqlalchemy.sql import operators

TIMESTAMP: Final = types.TIMESTAMP(timezone=True)
_REAL_DIGITS: Final = 15
_DECIMAL_DIGITS: Final = 38


def _converter(kind: type | tuple[type, ...], convert: Callable[[Any], object]) -> Any:
    """Returns a processor that leaves values of other types, such as None, unchanged."""

    def process(value: object) -> object:
        return convert(value) if isinstance(value, kind) else value

    return process


def _parser(parse: Callable[[str], object]) -> Any:
    """Parses the strings of SQL's date functions; time columns arrive as datetimes already."""
    return _converter(str, lambda text: parse(text.replace("Z", "+00:00")))


class _DateTime(types.DateTime):
    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _parser(datetime.fromisoformat)


class _Date(types.Date):
    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _parser(date.fromisoformat)


class _Time(types.Time):
    def bind_processor(self, dialect: object) -> Any:
        return _converter(time, time.isoformat)

    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _parser(time.fromisoformat)


class _Interval(types.Interval):
    """A number of seconds."""

    cache_ok = True

    def bind_processor(self, dialect: object) -> Any:
        return _converter(timedelta, timedelta.total_seconds)

    def literal_processor(self, dialect: object) -> Any:
        def process(value: Any) -> str:
            # A string would otherwise become part of the statement.
            return f"({value.total_seconds() if isinstance(value, timedelta) else float(value)})"

        return process

    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _converter((int, float), lambda seconds: timedelta(0, seconds))


class _Numeric(types.Numeric[Any]):
    """Keeps decimals exact; SQLAlchemy would pass them through a float in both directions."""

    def bind_processor(self, dialect: object) -> Any:
        def process(value: Any) -> object:
            # Longer ones, such as Decimal(0.1), have no exact equivalent in SQL.
            is_exact = isinstance(value, Decimal) and value.is_finite()
            is_exact = is_exact and len(value.as_tuple().digits) <= _DECIMAL_DIGITS
            if is_exact and len(value.as_tuple().digits) > _REAL_DIGITS:
                return f"{value:f}"
            return value if is_exact or value is None else float(value)

        return process

    def result_processor(self, dialect: Any, coltype: Any) -> Any:
        if not self.asdecimal:
            return _converter(Decimal, float)
        inexact: Any = super().result_processor(dialect, coltype)  # type: ignore[no-untyped-call]

        def process(value: object) -> object:
            return Decimal(value) if isinstance(value, (Decimal, str)) else inexact(value)

        return process


class _Float(types.Float[Any]):
    def result_processor(self, dialect: Any, coltype: Any) -> Any:
        inherited: Any = super().result_processor(dialect, coltype)  # type: ignore[no-untyped-call]
        return inherited or _converter(Decimal, float)


class _Uuid(types.Uuid[Any]):
    """A string with dashes, as the SDKs write it; ``native_uuid=False`` omits them."""

    def _text(self, value: object) -> str:
        parsed = UUID(str(value))
        return str(parsed) if self.native_uuid else parsed.hex

    def bind_processor(self, dialect: object) -> Any:
        return _converter((UUID, str), self._text)

    def literal_processor(self, dialect: object) -> Any:
        return _converter((UUID, str), lambda value: f"'{self._text(value)}'")


class _Json(types.JSON):
    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _converter((str, bytes), json.loads)


def _path_step(key: object) -> str:
    """Escapes a key, in which a quote would otherwise select another field."""
    if isinstance(key, int):
        return f"[#{key}]" if key < 0 else f"[{key}]"
    return "." + json.dumps(str(key), ensure_ascii=False)


class _JsonIndex(JSONIndexType):
    def _format_value(self, value: Any) -> str:
        return "$" + _path_step(value)


class _JsonPath(JSONPathType):
    def _format_value(self, value: Any) -> str:
        return "$" + "".join(map(_path_step, value))


class Midnight(types.TypeDecorator[date]):
    """A date parameter that is compared with a time."""

    impl = TIMESTAMP
    cache_ok = True

    def process_bind_param(self, value: date | None, dialect: object) -> datetime | None:
        if value is None or isinstance(value, datetime):
            return value
        return datetime.combine(value, time(), timezone.utc)


class NanosecondTimestamp(types.TIMESTAMP):
    """A column such as ``time_ns``. A timedelta cannot hold the difference of two exactly."""

    class Comparator(types.TIMESTAMP.Comparator[datetime]):
        def _adapt_expression(self, op: Any, other_comparator: Any) -> Any:
            if op is operators.sub and isinstance(other_comparator.type, NanosecondTimestamp):
                return op, types.BIGINT()
            if isinstance(other_comparator.type, types.Interval):
                return op, TIMESTAMP
            return super()._adapt_expression(op, other_comparator)

    comparator_factory = Comparator

    def coerce_compared_value(self, op: Any, value: Any) -> Any:
        return TIMESTAMP.coerce_compared_value(op, value)


IMPLEMENTATIONS: Final[dict[Any, Any]] = {
    types.DateTime: _DateTime,
    types.Date: _Date,
    types.Time: _Time,
    types.Interval: _Interval,
    types.Numeric: _Numeric,
    types.Float: _Float,
    types.Uuid: _Uuid,
    types.JSON: _Json,
    types.JSON.JSONIndexType: _JsonIndex,
    types.JSON.JSONPathType: _JsonPath,
}

# The keys are the types of DESCRIBE.
REFLECTED: Final[dict[str | None, types.TypeEngine[Any]]] = {
    "timestamp": TIMESTAMP,
    "timestamp_ns": NanosecondTimestamp(timezone=True),
    "date": types.DATE(),
    "calendar_date": types.DATE(),
    "time": types.TIME(),
    "datetime": types.DATETIME(),
    "integer": types.BIGINT(),
    "real": types.DOUBLE(),
    "boolean": types.BOOLEAN(),
    "text": types.TEXT(),
    "json": types.JSON(),
    "blob": types.BLOB(),
}

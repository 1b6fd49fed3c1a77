"""Gives result columns the Arrow types for which SQL has only numbers and strings."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Callable, Final

from kimberlite._arrow import imported, type_capsule
from kimberlite._generated import InvalidArgumentError

_MICROS_PER_SECOND: Final = 1_000_000


def _pyarrow() -> Any:
    imported("pyarrow.compute", "arrow_types")
    return imported("pyarrow", "arrow_types")


def _schema(pa: Any, schema: Any, kinds: Sequence[str | None]) -> Any:
    def typed(field: Any, kind: str | None) -> Any:
        named = pa.DataType._import_from_c_capsule(type_capsule(kind or ""))
        # The values decide among these: a string that is not UTF-8 makes its column binary.
        is_plain = named in (pa.null(), pa.int64(), pa.string(), pa.binary())
        return field if is_plain and field.type != pa.null() else field.with_type(named)

    return pa.schema(map(typed, schema, kinds))


def _converted(pa: Any, column: Any, kind: str | None, field: Any) -> Any:
    try:
        if kind in ("timestamp", "timestamp_ns") and column.type != pa.null():
            if kind == "timestamp":
                column = pa.compute.multiply_checked(column, _MICROS_PER_SECOND)
            if column.type == pa.float64():
                column = pa.compute.round(column).cast(pa.int64())
        return column.cast(field.type)
    except pa.ArrowException:
        # Arrow's message has the value.
        raise InvalidArgumentError(
            f"column {field.name!r} has a value that {field.type} cannot hold; CAST the column"
        ) from None


def typed_schema(schema: object, kinds: Sequence[str | None]) -> object:
    """Applies the types from DESCRIBE, if there are any, to the PyCapsule of a schema."""
    if not kinds:
        return schema
    pa = _pyarrow()
    return _schema(pa, pa.Schema._import_from_c_capsule(schema), kinds).__arrow_c_schema__()


def typed_stream(
    export: Callable[[object | None], object],
    kinds: Sequence[str | None],
    requested: object | None,
    *,
    at_once: bool = False,
) -> object:
    """Does the same for a stream, whose batches are converted as they are read.

    With ``at_once`` they are converted now, so that an error keeps its class.
    """
    if not kinds:
        return export(requested)
    pa = _pyarrow()
    reader = pa.RecordBatchReader._import_from_c_capsule(export(None))
    schema = _schema(pa, reader.schema, kinds)
    batches = (
        pa.record_batch(
            [_converted(pa, *column) for column in zip(batch.columns, kinds, schema)], schema=schema
        )
        for batch in reader
    )
    typed = pa.RecordBatchReader.from_batches(schema, list(batches) if at_once else batches)
    return typed.__arrow_c_stream__(requested)

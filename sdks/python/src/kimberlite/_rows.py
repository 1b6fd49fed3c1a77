"""Rows and query results."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property, lru_cache, partial
from typing import TYPE_CHECKING, Any, Final, Generic, NoReturn, TypeVar, cast, overload

from kimberlite._accelerator import accelerated
from kimberlite._arrow import ArrowSource, capsule, schema_address
from kimberlite._arrow_types import typed_stream
from kimberlite._cells import column_times, describe_result, row_values
from kimberlite._chunks import in_chunks
from kimberlite._events import Position
from kimberlite._memory import Owned
from kimberlite._native import waiting

if TYPE_CHECKING:
    from kimberlite._results import Column, Value

RowT = TypeVar("RowT")


class _RepeatedName(str):
    """A column name that occurs twice, as ``keys`` returns it, for ``dict(row)`` to look up."""

    __slots__ = ()


class _RepeatedIndex(int):
    """The negative index of the last column with a repeated name."""

    earlier: tuple[int, ...]


def index_by_name(names: Sequence[str]) -> dict[str, int]:
    """Maps names to indexes; a repeated name has the negative index of its last column."""
    indexes: dict[str, int] = {}
    for index, name in enumerate(names):
        if (known := indexes.get(name)) is None:
            indexes[name] = index
        else:
            indexes[name] = last = _RepeatedIndex(index - len(names))
            last.earlier = (*getattr(known, "earlier", ()), int(known))
    return indexes


class Row:
    """One row of a result. Access values by name, ``row["id"]``, or by index, ``row[0]``.

    If several columns share a name and their values differ, accessing it raises a KeyError;
    ``dict(row)`` has the last one.
    """

    __slots__ = ("_indexes", "_values")

    def __init__(self, values: tuple[Value, ...], indexes: Mapping[str, int]) -> None:
        self._values = values
        self._indexes = indexes

    # The type is Any because only the author of the statement knows what a column contains. To let
    # a type checker know it too, use row_type.
    @overload
    def __getitem__(self, index: int | str) -> Any: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Any, ...]: ...
    def __getitem__(self, index: int | str | slice) -> Any:
        if type(index) is not int and isinstance(index, str):
            try:
                column = self._indexes[index]
            except KeyError:
                names = ", ".join(self._indexes)
                raise KeyError(f"there is no column {index!r}; the columns are: {names}") from None
            if column < 0 and not isinstance(index, _RepeatedName) and not self._agree(column):
                raise KeyError(
                    f"several columns are called {index!r}; give each its own name with AS,"
                    " or use an index"
                )
            return self._values[column]
        return self._values[index]

    def _agree(self, column: int) -> bool:
        values, last = self._values, self._values[column]
        others = [values[index] for index in cast(_RepeatedIndex, column).earlier]
        return all(type(one) is type(last) and one == last for one in others)

    def __len__(self) -> int:
        return len(self._values)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._values)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Row):
            return self._values == other._values and list(self._indexes) == list(other._indexes)
        return self._values == other if isinstance(other, tuple) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._values)

    def keys(self) -> list[str]:
        """Returns the names of the columns; ``dict(row)`` relies on it."""
        return [_RepeatedName(name) if index < 0 else name for name, index in self._indexes.items()]

    def as_tuple(self) -> tuple[Any, ...]:
        """Returns the values in order."""
        return self._values

    def as_dict(self) -> dict[str, Any]:
        """Returns the values by name."""
        return {name: self._values[index] for name, index in self._indexes.items()}

    def __repr__(self) -> str:
        cells = ", ".join(f"{name}={self._values[i]!r}" for name, i in self._indexes.items())
        return f"Row({cells})"


@accelerated(Row)
def build_rows(cells: bytes, start: int, end: int, indexes: dict[str, int] | None, /) -> list[Any]:
    """Builds a range of rows from a KmbCells; without ``indexes``, they are plain tuples."""
    rows = row_values(cells, start, end)
    return rows if indexes is None else [Row(values, indexes) for values in rows]


class Schema:
    """The columns of a result."""

    def __init__(self, texts: tuple[bytes, ...]) -> None:
        """Takes the name and the declared type of each column in turn."""
        self.names = [name.decode() for name in texts[::2]]
        self.indexes = index_by_name(self.names)
        self._types = texts[1::2]
        self.decimals = [at for at, kind in enumerate(self._types) if kind.startswith(b"DECIMAL(")]

    @cached_property
    def columns(self) -> tuple[Column, ...]:
        """The columns in order."""
        from kimberlite._results import Column

        return tuple(map(Column, self.names, map(bytes.decode, self._types)))


_schema_of: Final = lru_cache(maxsize=64)(Schema)


class RowBatch:
    """A KmbQueryResult: a whole result, or a batch of a cursor. Its cells stay in the library."""

    __slots__ = ("_cells", "count", "position", "result", "schema")

    def __init__(self, result: Owned) -> None:
        self.result = result
        self._cells, self.count, texts, position = describe_result(result.value)
        self.schema = _schema_of(texts)
        self.position = Position(position)

    def __len__(self) -> int:
        return self.count

    def tuples(self) -> list[tuple[Any, ...]]:
        """Returns the values of every row."""
        if self.schema.decimals:
            return self._with_decimals(0, self.count)
        return build_rows(self._cells, 0, self.count, None)

    def _with_decimals(self, start: int, end: int) -> list[tuple[Any, ...]]:
        """Returns the values of a range of rows, with a Decimal for each decimal's digits."""
        from decimal import Decimal

        columns: list[Sequence[Any]] = list(zip(*build_rows(self._cells, start, end, None)))
        for at in self.schema.decimals if columns else ():
            columns[at] = [None if digits is None else Decimal(digits) for digits in columns[at]]
        return list(zip(*columns))

    def times(self, column: int) -> Iterator[tuple[int, ...]]:
        """Converts a column to times."""
        return column_times(self._cells, column, self.schema.names[column])

    def _build(self, start: int, end: int) -> list[Row]:
        if self.schema.decimals:
            return [Row(values, self.schema.indexes) for values in self._with_decimals(start, end)]
        return build_rows(self._cells, start, end, self.schema.indexes)

    def _tail(self, start: int) -> list[Row]:
        return self._build(start, self.count)


class QueryResult(Sequence[RowT], ArrowSource, Generic[RowT]):
    """The rows of a query, each a Row or an object of the requested row type.

    The rows are created on access. Columns,
    from ``to_arrow()``, ``to_pandas()``, ``to_polars()`` or any consumer of PyCapsules, need no
    Python object for each value. Every column then has a single type; if a value does not match the
    others, InvalidArgumentError names its row and column.

    For JSON, convert the rows to dicts, ``[dict(row) for row in result]``, or use a ``row_type``.
    """

    __slots__ = ("_batch", "_iterated", "_kinds", "_made", "_schema", "position")

    def __init__(
        self,
        batch: RowBatch | None,
        schema: Schema,
        position: Position,
        rows: list[RowT] | None = None,
    ) -> None:
        """Created by a client's ``query``."""
        self._batch: Any = batch
        self._schema = schema
        self._made = rows
        self._iterated = False
        self._kinds: tuple[str | None, ...] = ()
        self.position = position
        """The position that the result reflects."""

    @property
    def columns(self) -> tuple[Column, ...]:
        """The columns in order."""
        return self._schema.columns

    @property
    def _rows(self) -> list[RowT]:
        if self._made is not None:
            return self._made
        # Two threads may do this at once, which is harmless: their rows are equal.
        rows: list[RowT] = self._batch._build(0, self._batch.count)
        self._made = rows
        return rows

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the result as a PyCapsule of Arrow's C stream, in the requested types."""
        return typed_stream(self._export, self._kinds, requested_schema, at_once=True)

    def _export(self, requested_schema: object | None) -> object:
        if self._batch is None:
            raise TypeError("a pickled result has only rows; convert it to columns before pickling")
        schema = schema_address(requested_schema)
        return capsule(partial(waiting.kmb_query_result_arrow, self._batch.result, schema))

    @overload
    def __getitem__(self, index: int) -> RowT: ...
    @overload
    def __getitem__(self, index: slice) -> list[RowT]: ...
    def __getitem__(self, index: int | slice) -> RowT | list[RowT]:
        return (self._made or self._rows)[index]

    def __reduce__(self) -> tuple[Any, ...]:
        return restore_result, (self._rows, self.columns, self.position)

    def __len__(self) -> int:
        return int(self._batch.count) if self._made is None else len(self._made)

    def __iter__(self) -> Iterator[RowT]:
        if self._iterated or self._made is not None:
            return iter(self._rows)
        # Most results are iterated once, which is faster without keeping the rows.
        self._iterated = True
        return in_chunks(self._batch._build, self._batch.count)

    def keys(self) -> NoReturn:
        """Raises an error for ``dict(result)``, which could otherwise succeed by accident."""
        raise TypeError("a result has rows, not keys; for JSON use [dict(row) for row in result]")

    def __repr__(self) -> str:
        names = ", ".join(column.name for column in self.columns)
        return f"QueryResult(columns=[{names}], rows={len(self)})"

    def _repr_html_(self) -> str:
        """Returns the first rows as a table, for notebooks."""
        from kimberlite._html import MAX_ROWS, table

        count = min(len(self), MAX_ROWS)
        rows = self._batch._build(0, count) if self._made is None else self._made[:count]
        return table(self._schema.names, rows, len(self))


def restore_result(
    rows: list[Any], columns: tuple[Column, ...], position: Position
) -> QueryResult[Any]:
    """Restores a pickled result."""
    texts = tuple(text.encode() for one in columns for text in (one.name, one.declared_type))
    return QueryResult(None, Schema(texts), position, rows)

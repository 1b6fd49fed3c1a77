"""Results and events as columns, through Arrow's C stream interface.

pyarrow, pandas and polars are imported only when they are used. Type checkers do not see them
either, so their types are ``Any`` here.
"""

from __future__ import annotations

import ctypes
import sys
from collections.abc import Sequence
from functools import partial
from typing import Any, Callable, Final

from kimberlite._generated import Attribute
from kimberlite._generated_abi import PAGE
from kimberlite._native import check, quick, waiting
from kimberlite._steps import in_thread

_IS_CPYTHON: Final = sys.implementation.name == "cpython"
_STREAM_NAME: Final = b"arrow_array_stream"
_SCHEMA_NAME: Final = b"arrow_schema"
_POINTER: Final = ctypes.sizeof(ctypes.c_void_p)
# The size of each struct. Both end with the pointers release and private_data.
_STRUCT_BYTES: Final = {_STREAM_NAME: 5 * _POINTER, _SCHEMA_NAME: 7 * _POINTER + 16}
_ALL_ATTRIBUTES: Final = sum(1 << attribute for attribute in Attribute)

_Release: Any = ctypes.CFUNCTYPE(None, ctypes.c_void_p)


def _python_api(name: str, *types: Any) -> Any:
    """Declares a function of CPython by the types of its result and arguments."""

    def unavailable(*_: object) -> None:
        raise NotImplementedError("conversion to Arrow requires CPython")

    return ctypes.PYFUNCTYPE(*types)((name, ctypes.pythonapi)) if _IS_CPYTHON else unavailable


_new_capsule = _python_api(
    "PyCapsule_New", ctypes.py_object, ctypes.c_void_p, ctypes.c_char_p, ctypes.c_void_p
)
_pointer = _python_api("PyCapsule_GetPointer", ctypes.c_void_p, ctypes.py_object, ctypes.c_char_p)

_Made = tuple[object, Any]

# Each capsule with its struct's memory, by the address of that memory. The capsules have no
# destructor, because it could not be written in Python: it may run while an exception propagates.
_streams: Final[dict[int, _Made]] = {}


def _holders(made: _Made) -> int:
    return sys.getrefcount(made[0])


# The count for an object that only a tuple refers to; it differs between versions of Python.
_ONLY_US: Final = _holders((object(), None)) if _IS_CPYTHON else 0


def _sweep() -> None:
    """Frees structs whose capsules are no longer referenced, and releases unused ones."""
    for address in list(_streams):
        made = _streams.get(address)
        if made is None or _holders(made) > _ONLY_US or _streams.pop(address, None) is None:
            continue
        release = ctypes.c_void_p.from_address(address + len(made[1]) - 2 * _POINTER).value
        if release:
            _Release(release)(address)


def capsule(export: Callable[[int, Any], int], name: bytes = _STREAM_NAME) -> object:
    """Returns a PyCapsule with the struct that ``export`` writes to the address it is passed."""
    _sweep()
    memory = ctypes.create_string_buffer(_STRUCT_BYTES[name])
    address = ctypes.addressof(memory)
    detail = ctypes.c_void_p()
    made: object = _new_capsule(address, name, None)
    check(export(address, ctypes.byref(detail)), detail)
    _streams[address] = (made, memory)
    return made


def schema_capsule(cursor: int) -> object:
    """Returns a PyCapsule with a cursor's schema, for which it may wait."""
    return capsule(partial(waiting.kmb_cursor_arrow_schema, cursor), _SCHEMA_NAME)


def type_capsule(name: str) -> object:
    """Returns a PyCapsule with the Arrow type for a type name from DESCRIBE."""
    text = name.encode()
    return capsule(partial(quick.kmb_arrow_type_find, text, len(text)), _SCHEMA_NAME)


def schema_address(requested_schema: object | None) -> int | None:
    """Returns the address of the schema that an Arrow consumer requests."""
    if requested_schema is None:
        return None
    address: int = _pointer(requested_schema, _SCHEMA_NAME)
    return address


# Memory for a Py_buffer, whose first field is the address of the bytes.
_Buffer: Any = ctypes.c_void_p * 12

_get_buffer = _python_api(
    "PyObject_GetBuffer", ctypes.c_int, ctypes.py_object, ctypes.c_void_p, ctypes.c_int
)
_release_buffer = _python_api("PyBuffer_Release", None, ctypes.c_void_p)


def _address(view: memoryview) -> int:
    """Returns the address of a view's bytes, which is valid as long as the view."""
    buffer = _Buffer()
    pointer = ctypes.byref(buffer)
    _get_buffer(view, pointer, 0)
    address: int = buffer[0] or 0
    _release_buffer(pointer)
    return address


def page_capsule(
    first_offset: int, data: memoryview, lengths: memoryview, timestamps: memoryview
) -> object:
    """Returns a stream with one batch, the page's events."""
    page = PAGE.pack(
        len(lengths), first_offset, _address(data), data.nbytes, 0, _address(lengths),
        _address(timestamps), 0, 0, 0,
    )  # fmt: skip
    # This copies the events; other Python threads may run meanwhile.
    return capsule(lambda stream, detail: waiting.kmb_page_arrow(page, stream, detail))


def with_offsets(stream: object, offsets: Sequence[int]) -> object:
    """Replaces the offsets in a page's stream, which the library counts up without gaps."""
    pa = imported("pyarrow", "converting a page with gaps to columns")
    table = _table(_Columns(lambda _schema: stream))
    field = table.field("offset")
    table = table.set_column(
        table.schema.names.index("offset"), field, pa.array(offsets, field.type)
    )
    replaced: object = table.__arrow_c_stream__()
    return replaced


def imported(name: str, needed_for: str) -> Any:
    """Imports an optional package; the error says how to install it."""
    import importlib

    try:
        return importlib.import_module(name)
    except ImportError as error:
        package = name.partition(".")[0]
        raise ImportError(
            f"{needed_for} needs {package}: pip install {package}", name=package
        ) from error


class ArrowSource:
    """A source of columns for pyarrow, pandas, polars, DuckDB and other Arrow consumers."""

    __slots__ = ()

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the columns as a PyCapsule of Arrow's C stream interface."""
        raise NotImplementedError

    def to_arrow(self) -> Any:
        """Returns the columns as a ``pyarrow.Table``; requires pyarrow."""
        return _table(self)

    def to_pandas(self) -> Any:
        """Returns the columns as a ``pandas.DataFrame``; requires pandas and pyarrow."""
        return _pandas(self)

    def to_polars(self) -> Any:
        """Returns the columns as a ``polars.DataFrame``; requires polars."""
        return _polars(self)


class AsyncArrowSource:
    """The same for asyncio: columns that another thread reads."""

    __slots__ = ()

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the columns as a PyCapsule of Arrow's C stream interface."""
        raise NotImplementedError

    async def to_arrow(self) -> Any:
        """Returns the columns as a ``pyarrow.Table``; requires pyarrow."""
        return await self._made(_table)

    async def to_pandas(self) -> Any:
        """Returns the columns as a ``pandas.DataFrame``; requires pandas and pyarrow."""
        return await self._made(_pandas)

    async def to_polars(self) -> Any:
        """Returns the columns as a ``polars.DataFrame``; requires polars."""
        return await self._made(_polars)

    def _stoppable(self) -> tuple[object, Callable[[], object]]:
        """Returns the stream, and a function that ends a wait for it."""
        raise NotImplementedError

    def _typed(self, stream: object) -> object:
        """Converts the stream's columns, for which it may wait."""
        return stream

    async def _made(self, make: Callable[[Any], Any]) -> Any:
        stream, stop = self._stoppable()
        columns = _Columns(lambda _schema: self._typed(stream))
        return await in_thread(partial(make, columns), stop)


def _table(source: Any) -> Any:
    pa = imported("pyarrow", "to_arrow()")
    reader = pa.RecordBatchReader._import_from_c_capsule(source.__arrow_c_stream__())
    return reader.read_all()


def _pandas(source: Any) -> Any:
    pandas = imported("pandas", "to_pandas()")
    pa = imported("pyarrow", "to_pandas()")
    table = _table(source)
    frame = table.to_pandas(date_as_object=False)
    nullable = {pa.int64(): pandas.Int64Dtype(), pa.bool_(): pandas.BooleanDtype()}
    for index, column in enumerate(table.columns):
        # With NULLs, booleans would become objects, and large integers rounded floats.
        if column.null_count and (
            column.type == pa.bool_() or (column.type == pa.int64() and _has_large(column))
        ):
            frame.isetitem(index, column.to_pandas(types_mapper=nullable.get))
    return frame


def _has_large(integers: Any) -> bool:
    """Whether float64 cannot hold all of the integers."""
    compute = imported("pyarrow.compute", "to_pandas()")
    bounds = compute.min_max(integers).as_py()
    return bounds["max"] is not None and max(-bounds["min"], bounds["max"]) > 2**53


def _polars(source: Any) -> Any:
    # Given the source itself, polars would treat it as a sequence of rows.
    return imported("polars", "to_polars()").DataFrame(_Columns(source.__arrow_c_stream__))


class _Columns:
    """Exposes only the columns of a source."""

    def __init__(self, export: Callable[[object | None], object]) -> None:
        self._export = export

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        return self._export(requested_schema)


class EventTable(ArrowSource):
    """A stream's events as columns: ``offset`` (uint64), ``timestamp`` (ns, UTC), ``data`` (bytes).

    Each use reads again, from its offset to the end of the stream. Arrow consumers can read it
    directly, batch by batch::

        for batch in pyarrow.RecordBatchReader.from_stream(client.event_table(visits)):
            ...
    """

    __slots__ = ("_attributes", "_open")

    def __init__(self, open_reader: Callable[[], Any], attributes: bool = False) -> None:
        """Created by ``Client.event_table``."""
        self._open = open_reader
        self._attributes = attributes

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the events as a PyCapsule of Arrow's C stream interface, with a fixed schema."""
        return _reader_stream(self._open(), self._attributes)[0]


class AsyncEventTable(AsyncArrowSource):
    """A stream's events as the columns of an ``EventTable``, on asyncio.

    Each use reads again, on another thread, which stops when the task is cancelled::

        frame = await client.event_table(visits).to_polars()

    Arrow consumers can read it directly too, but then they block the calling thread.
    """

    __slots__ = ("_attributes", "_open")

    def __init__(self, open_reader: Callable[[], Any], attributes: bool = False) -> None:
        """Created by ``AsyncClient.event_table``."""
        self._open = open_reader
        self._attributes = attributes

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the events as a PyCapsule of Arrow's C stream interface, with a fixed schema."""
        return _reader_stream(self._open(), self._attributes)[0]

    def _stoppable(self) -> tuple[object, Callable[[], object]]:
        stream, handle = _reader_stream(self._open(), self._attributes)
        return stream, lambda: quick.kmb_reader_close(handle, None)


def _reader_stream(reader: Any, attributes: bool) -> tuple[object, int]:
    """Returns a reader's remaining pages as a stream, which closes the reader, and its handle."""
    handle: int = reader.handle
    selected = _ALL_ATTRIBUTES if attributes else 0
    stream = capsule(partial(quick.kmb_reader_arrow_with_attributes, handle, selected))
    reader.release()
    return stream, handle


__all__ = [
    "ArrowSource",
    "AsyncArrowSource",
    "AsyncEventTable",
    "EventTable",
    "capsule",
    "imported",
    "page_capsule",
    "schema_address",
    "schema_capsule",
    "type_capsule",
    "with_offsets",
]

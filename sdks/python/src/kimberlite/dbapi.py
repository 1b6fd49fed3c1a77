"""A read-only DB-API 2.0 (PEP 249) driver.

Rows are tuples, and time columns are datetimes in UTC. Parameters are a sequence for ``?``, or a
mapping for ``:name``. There are no transactions: each statement sees the newest state, unless
``as_of`` selects a past one.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn, Optional, Self, Unpack
from weakref import WeakSet

from kimberlite import _queries as queries
from kimberlite._dbapi_errors import (
    READ_ONLY,
    DatabaseError,
    DataError,
    Error,
    IntegrityError,
    InterfaceError,
    InternalError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    Warning,  # noqa: A004
    translated,
)
from kimberlite._dbapi_types import (
    BINARY,
    DATETIME,
    NUMBER,
    ROWID,
    STRING,
    TYPE_CODES,
    Binary,
    Date,
    DateFromTicks,
    Time,
    TimeFromTicks,
    Timestamp,
    TimestampFromTicks,
    decimal_size,
    row_converter,
)
from kimberlite._forks import this_process
from kimberlite._generated_cursors import Cursor as RowStream
from kimberlite._query_span import QuerySpan
from kimberlite.client import Client
from kimberlite.errors import ForkedError, QuerySyntaxError

if TYPE_CHECKING:
    from kimberlite._generated import ClientOptions
    from kimberlite.types import Params, QueryResult, Row

apilevel: Final = "2.0"
paramstyle: Final = "qmark"
threadsafety: Final = 2
"""Threads may share connections, but not cursors."""


class ColumnDescription(NamedTuple):
    """A result column. Its ``type_code`` is None if the type depends on the row, as in JSON."""

    name: str
    type_code: Optional[str]
    display_size: None = None
    internal_size: None = None
    precision: Optional[int] = None
    scale: Optional[int] = None
    null_ok: None = None


def connect(
    addresses: Sequence[str],
    tenant_id: int = 1,
    auth_token: str | None = None,
    *,
    acting_for: str | None = None,
    purpose: str | None = None,
    as_of: int | datetime | None = None,
    **options: Unpack[ClientOptions],
) -> Connection:
    """Connects like ``Client.connect``; the additional arguments are the defaults for cursors.

    ``if_missing`` defaults to ``"fail"``, so a mistyped embedded path or tenant is an error.
    """
    options["if_missing"] = options.get("if_missing") or "fail"
    with translated():
        client = Client.connect(addresses, tenant_id, auth_token, **options)
    return Connection(client, acting_for=acting_for, purpose=purpose, as_of=as_of, owns_client=True)


class Connection:
    """Queries through a client, which it closes only with ``owns_client``."""

    def __init__(
        self,
        client: Client,
        *,
        acting_for: str | None = None,
        purpose: str | None = None,
        as_of: int | datetime | None = None,
        owns_client: bool = False,
    ) -> None:
        if not isinstance(client, Client):
            raise ProgrammingError(f"client must be a Client, not {type(client).__name__}")
        self._client, self._owns_client = client, owns_client
        self._acting_for, self._purpose, self._as_of = acting_for, purpose, as_of
        self._cursors: WeakSet[Cursor] = WeakSet()
        self._lock = threading.RLock()
        self.closed = False
        self._is_inherited = False
        this_process().own(self, Connection._disown)

    def _disown(self) -> None:
        # One of the parent's threads may hold the lock.
        self._lock, self._is_inherited = threading.RLock(), True
        self.closed = True

    def cursor(
        self,
        *,
        acting_for: str | None = None,
        purpose: str | None = None,
        as_of: int | datetime | None = None,
        stream_results: bool = False,
    ) -> Cursor:
        """Creates a cursor.

        The audit trail records ``acting_for`` and ``purpose``. ``as_of`` is a position or an aware
        datetime. Results are read at once, up to ``max_response_bytes``. With ``stream_results``
        they can have any size, but occupy a query thread until they are read or closed.
        """
        person = self._acting_for if acting_for is None else acting_for
        purpose = self._purpose if purpose is None else purpose
        if person is None and purpose is not None:
            raise ProgrammingError("purpose requires acting_for")
        with self._lock, translated():
            self._check_open()
            client = self._client
            if person is not None:
                client = client.acting_for(person, purpose=purpose)
            cursor = Cursor(self, client, self._as_of if as_of is None else as_of, stream_results)
            self._cursors.add(cursor)
        return cursor

    def _check_open(self) -> None:
        if self._is_inherited:
            with translated():
                raise ForkedError("the connection belongs to the parent process")
        if self.closed:
            raise InterfaceError("the connection is closed")

    def commit(self) -> None:
        """Has no effect."""
        self._check_open()

    def rollback(self) -> None:
        """Has no effect."""
        self._check_open()

    def close(self) -> None:
        """Closes the connection and its cursors, as the end of a ``with`` block does."""
        with self._lock, translated():
            self.closed = True
            for cursor in self._cursors:
                cursor.close()
            if self._owns_client:
                self._client.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Cursor:
    """Runs statements and returns their rows. Created by ``Connection.cursor``."""

    def __init__(
        self, connection: Connection, client: Client, as_of: int | datetime | None, streams: bool
    ) -> None:
        self.connection = connection
        self.arraysize = 1
        """The default size for ``fetchmany``."""
        self.description: tuple[ColumnDescription, ...] | None = None
        """The columns of the last result."""
        self.rowcount = -1
        """Always -1, as for queries in sqlite3; tools report any other number as rows changed."""
        self.position: int | None = None
        """The position that the last result reflects; pass it as ``as_of`` to see that state."""
        self._client, self._as_of, self._streams = client, as_of, streams
        self._stream: RowStream | None = None
        self._rows: Iterator[tuple[Any, ...]] | None = None
        self._span = QuerySpan()
        self._closed = False

    def execute(self, operation: str, parameters: Params | None = None) -> Self:
        """Runs one SELECT statement, and discards the previous result."""
        self._check_open()
        self._discard()
        self.description = self.position = None
        params = () if parameters is None else parameters
        queue = self._client._queue  # pyright: ignore[reportPrivateUsage]
        self._span = getattr(queue, "query_span", QuerySpan)()
        with translated(), self._span.covering():
            # The types come first, because unread rows occupy one of the database's query threads.
            types = self._describe(operation, params)
            if types:
                self._span.compiled(operation)
            result = self._run(operation, params)
            if not types:
                self._span.compiled(operation)
        if isinstance(result, RowStream):
            self._stream = result
        else:
            self._span.end()
        types = types or [None] * len(result.columns)
        self.description = tuple(
            ColumnDescription(column.name, "DECIMAL", precision=size[0], scale=size[1])
            if (size := decimal_size(kind))
            else ColumnDescription(column.name, TYPE_CODES.get(kind))
            for column, kind in zip(result.columns, types)
        )
        self.position = result.position
        self._rows = map(row_converter(types), result)
        return self

    def _describe(self, sql: str, params: Params) -> Sequence[str | None]:
        # If the statement itself is wrong, running it reports the error with the right byte offset.
        with suppress(QuerySyntaxError):
            return [row["type"] for row in self._client.query(f"DESCRIBE {sql}", params)]
        return ()

    def _run(self, sql: str, params: Params) -> QueryResult[Row] | RowStream:
        client, at = self._client, self._as_of
        if at is None:
            return client.query_cursor(sql, params) if self._streams else client.query(sql, params)
        position, timestamp = (None, at) if isinstance(at, datetime) else (at, None)
        if not self._streams:
            return client.query_at(sql, params, position=position, timestamp=timestamp)
        # The client has no public method that streams a past state.
        handle, queue = client._handle, client._queue  # pyright: ignore[reportPrivateUsage]
        opened = partial(RowStream, client, queue)
        moment = queries.as_of(position, timestamp, None)
        return queue.run(queries.query_cursor(handle, sql, params, None, opened, at=moment))

    def executemany(self, operation: str, seq_of_parameters: Iterable[Params]) -> NoReturn:
        """Raises NotSupportedError."""
        raise NotSupportedError(READ_ONLY)

    def _fetch(self, count: int | None) -> list[tuple[Any, ...]]:
        self._check_open()
        if self._rows is None:
            raise ProgrammingError("the cursor has no result; call execute first")
        try:
            rows = list(islice(self._rows, count))
        except BaseException as error:
            self._span.end(error)
            # The rows of this call are lost, so a later one must not continue after them.
            self._discard()
            with translated():
                raise
        if count is None or len(rows) < count:
            self._span.end()
        return rows

    def fetchone(self) -> tuple[Any, ...] | None:
        """Returns the next row, or None after the last."""
        return next(self, None)

    def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        """Returns the next ``size`` rows, or fewer at the end."""
        size = self.arraysize if size is None else size
        if size < 0:
            raise ProgrammingError(f"size is {size}, but must not be negative")
        return self._fetch(size)

    def fetchall(self) -> list[tuple[Any, ...]]:
        """Returns the remaining rows."""
        return self._fetch(None)

    def setinputsizes(self, sizes: object) -> None:
        """Has no effect."""

    def setoutputsize(self, size: int, column: int | None = None) -> None:
        """Has no effect."""

    def _check_open(self) -> None:
        if self._closed:
            raise InterfaceError("the cursor is closed")

    def _discard(self) -> None:
        stream, self._stream, self._rows = self._stream, None, None
        if stream is not None:
            stream.close()
        self._span.end()

    def close(self) -> None:
        """Stops the query and frees its rows."""
        self._closed = True
        self._discard()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> tuple[Any, ...]:
        return next(iter(self._fetch(1)))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


__all__ = [
    "BINARY",
    "DATETIME",
    "NUMBER",
    "ROWID",
    "STRING",
    "Binary",
    "ColumnDescription",
    "Connection",
    "Cursor",
    "DataError",
    "DatabaseError",
    "Date",
    "DateFromTicks",
    "Error",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "NotSupportedError",
    "OperationalError",
    "ProgrammingError",
    "Time",
    "TimeFromTicks",
    "Timestamp",
    "TimestampFromTicks",
    "Warning",
    "apilevel",
    "connect",
    "paramstyle",
    "threadsafety",
]

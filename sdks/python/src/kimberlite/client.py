"""The synchronous client."""

from __future__ import annotations

from collections.abc import AsyncIterable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeVar, overload

from kimberlite import _following as following
from kimberlite import _operations as operations
from kimberlite import _queries as queries
from kimberlite import _transactions as transactions
from kimberlite import _transfers as transfers
from kimberlite._abi import CLOSE_TIMEOUT_MS, PAGE_EVENTS, READ_EVENTS
from kimberlite._arrow import ArrowSource
from kimberlite._completions import discard_client
from kimberlite._feeds import drained
from kimberlite._filters import Classes, Texts, packed_filter
from kimberlite._generated import DataClass
from kimberlite._handles import AnyClient, AnyCursor
from kimberlite._native import quick
from kimberlite._queues import run
from kimberlite._steps import finish, step_here
from kimberlite._subscriptions import Follower, NamedReader, Subscription
from kimberlite.types import (
    AppendKey,
    AppendResult,
    Column,
    Event,
    EventTable,
    Offset,
    Page,
    Params,
    Place,
    QueryResult,
    ReaderInfo,
    Row,
    StreamId,
    StreamInfo,
    TransactResult,
    Verification,
    index_by_name,
    into,
)

if TYPE_CHECKING:
    import datetime
    from types import TracebackType

    from typing_extensions import Self, Unpack

    from kimberlite._attributes import Appendable
    from kimberlite._generated import ClientOptions
    from kimberlite._progress import ProgressChoice
    from kimberlite._transactions import Appends, Conditions
    from kimberlite._transfers import PathOrFile, Source, Transferred

T = TypeVar("T")
RowT = TypeVar("RowT")


def rows_as(raw: queries.RawResult, row_type: type[Any] | None) -> QueryResult[Any]:
    """Returns a result's rows as Row objects, or as objects of the row type."""
    columns = raw.columns
    result: QueryResult[Any] = QueryResult(
        lambda: typed(columns, raw.cells(), row_type), raw.arrow, columns, raw.position
    )
    if row_type is not None:
        # Builds the rows now, so that the query itself raises the error if they do not fit the
        # type.
        len(result)
    return result


def typed(columns: tuple[Column, ...], values: list[Any], row_type: type[Any] | None) -> list[Any]:
    """Returns rows as Row objects, or as objects of the row type."""
    if row_type is not None:
        return into(row_type, columns, values)
    indexes = index_by_name(columns)
    return [Row(row, indexes) for row in values]


class Client(AnyClient):
    """A connection to a database, on a server or embedded in this process.

    It is safe to use from any thread. Use it in a ``with`` statement, or call ``close``::

        with Client.connect(["embedded:./clinic"], tenant_id=1) as client:
            visits = client.create_stream("visits", DataClass.PHI)
            client.append(visits, [b'{"patient": 7}'])
            for event in client.read(visits):
                print(event.offset, event.data)

    Every call ends within its ``timeout_ms``, which defaults to the client's, and raises a subclass
    of ``KimberliteError`` if it fails, such as ``StreamNotFoundError``. Ctrl-C interrupts a waiting
    call.
    """

    def __init__(self, handle: int, tenant_id: int) -> None:
        """Use ``Client.connect`` instead."""
        if not isinstance(handle, int):
            raise TypeError("use Client.connect(addresses, tenant_id) to make a client")
        super().__init__(handle, tenant_id)

    @classmethod
    def connect(
        cls,
        addresses: Sequence[str],
        tenant_id: int,
        auth_token: str | None = None,
        **options: Unpack[ClientOptions],
    ) -> Self:
        """Connects to the first address that responds.

        An address is ``host:port``, ``tls://host:port``, ``embedded:<folder>`` for a database in
        this process, or ``memory:`` for one in memory that lasts as long as its client. If there
        are several addresses, they must belong to members of the same database. ``auth_token`` is
        issued by the server's administrator; an embedded database does not need one.

        The options are those of ``ClientOptions``, among them ``timeout_ms``, the deadline of calls
        that do not set their own (30 s), ``connect_timeout_ms`` (10 s), and ``tls_ca_file``.

        Raises ConnectionFailedError if no server can be reached, and AuthFailedError,
        TenantNotFoundError or PermissionDeniedError if a server refuses the client.
        """
        chosen = operations.Options(addresses, tenant_id, auth_token, dict(options))
        return run(operations.connect(chosen, lambda handle: cls(handle, tenant_id)))

    # Streams and tenants.

    def create_stream(
        self, name: str, data_class: DataClass, *, timeout_ms: int | None = None
    ) -> StreamId:
        """Creates a stream, or returns the id of the existing one with the same name and class.

        The data class decides what is audited: for ``DataClass.PHI``, every read and query. Raises
        StreamExistsError if a stream of that name has another data class.
        """
        return run(operations.create_stream(self._handle, name, data_class, timeout_ms))

    def streams(self, *, timeout_ms: int | None = None) -> list[StreamInfo]:
        """Lists the tenant's streams, ordered by id."""
        return run(operations.list_streams(self._handle, timeout_ms))

    def stream_info(self, stream: StreamId | str, *, timeout_ms: int | None = None) -> StreamInfo:
        """Returns information about a stream, given its id or its name."""
        return run(operations.stream_info(self._handle, stream, timeout_ms))

    def create_tenant(self, tenant_id: int, *, timeout_ms: int | None = None) -> bool:
        """Creates a tenant; requires the admin role. Returns whether this call created it."""
        return run(operations.create_tenant(self._handle, tenant_id, timeout_ms))

    def delete_tenant(self, tenant_id: int, *, timeout_ms: int | None = None) -> None:
        """Deletes a tenant; requires the admin role. Its streams can no longer be reached."""
        run(operations.delete_tenant(self._handle, tenant_id, timeout_ms))

    def tenants(self, *, timeout_ms: int | None = None) -> list[int]:
        """Lists the tenants on which the caller is an admin."""
        return run(operations.list_tenants(self._handle, timeout_ms))

    # Appending.

    def append(
        self,
        stream_id: StreamId,
        events: Iterable[Appendable],
        *,
        expected_offset: int | None = None,
        timeout_ms: int | None = None,
    ) -> Offset:
        """Appends events, all or none, and returns the first offset once they are durable.

        An event can be any bytes, up to 8 MiB, or a ``NewEvent``, which has attributes too; a batch
        can have up to 65,536 events and 16 MiB. If ``expected_offset`` is not the stream's next
        offset, the call raises OffsetMismatchError, whose ``value`` is the actual next offset.

        If a connection is lost, the library may send a batch again; it is still appended only once.
        If the outcome remains unknown (TimedOutError, CallCancelledError, ClosedError), the error
        has an ``append_key``, with which ``append_with_key`` settles the append.
        """
        append = operations.append(self._handle, stream_id, events, expected_offset, timeout_ms)
        return run(append).first_offset

    def append_result(
        self,
        stream_id: StreamId,
        events: Iterable[Appendable],
        *,
        expected_offset: int | None = None,
        timeout_ms: int | None = None,
    ) -> AppendResult:
        """Appends like ``append``, and also returns the commit time and the position."""
        return run(operations.append(self._handle, stream_id, events, expected_offset, timeout_ms))

    def append_with_key(
        self,
        key: AppendKey,
        stream_id: StreamId,
        events: Iterable[Appendable],
        *,
        expected_offset: int | None = None,
        timeout_ms: int | None = None,
    ) -> AppendResult:
        """Settles an append whose outcome is unknown, using the key from its error.

        Given the same stream and events, it returns the outcome of the first attempt, or appends
        them now, but never twice. A key from ``open_producer`` lets the caller repeat an append
        safely.
        """
        return run(
            operations.append(
                self._handle,
                stream_id,
                events,
                expected_offset,
                timeout_ms,
                operations.append_key(key),
            )
        )

    def transact(
        self, appends: Appends, *, unchanged: Conditions = (), timeout_ms: int | None = None
    ) -> TransactResult:
        """Appends to several streams, all or nothing, at one position.

        Each append is an ``Append`` or a tuple of its fields, each to another stream. ``unchanged``
        names further streams with the next offset that they must still have::

            client.transact(
                [Append(stock, [b"-1"], expected_offset=4), Append(orders, [b"one lamp"])],
                unchanged=[(prices, 17)],
            )

        OffsetMismatchError names the stream that has changed. All events together have the limits
        of one append. If the outcome remains unknown, the error has an ``append_key``, with which
        ``transact_with_key`` settles the transaction.
        """
        return run(transactions.transact(self._handle, appends, unchanged, timeout_ms))

    def transact_with_key(
        self,
        key: AppendKey,
        appends: Appends,
        *,
        unchanged: Conditions = (),
        timeout_ms: int | None = None,
    ) -> TransactResult:
        """Settles a transaction whose outcome is unknown, as ``append_with_key`` does an append."""
        checked = transactions.transact_key(key)
        return run(transactions.transact(self._handle, appends, unchanged, timeout_ms, checked))

    def open_producer(self, *, timeout_ms: int | None = None) -> int:
        """Opens a producer for ``append_with_key``.

        The caller numbers the producer's appends from 1. Number n may be sent once the outcome of
        number n - 1024 is known, which the database then forgets.
        """
        return run(operations.open_producer(self._handle, timeout_ms))

    def import_events(
        self,
        stream_id: StreamId,
        source: Source,
        *,
        first_offset: int | None = None,
        batch_events: int = transfers.BATCH_EVENTS,
        progress: ProgressChoice = None,
        timeout_ms: int | None = None,
    ) -> Transferred:
        """Appends the events of a file, or of any iterable.

        A file, given by name or opened in binary mode (for example with ``gzip.open``), has one
        JSON value per line. A line written by ``export_events`` or ``kimberlite export`` restores
        the original event; any other line becomes an event itself. Any other iterable yields events
        as bytes or ``NewEvent``. Events are read and appended in batches, so little memory is
        needed. If another client appends to the stream meanwhile, the import fails with
        OffsetMismatchError. A file given by name is first read to its end, so that an error in it
        leaves nothing behind; it may be compressed with gzip or encoded as UTF-16. With any other
        source, the events before an error are appended.

        With ``first_offset``, the offset at which the source's first event belongs, an import can
        be interrupted at any point and started again: events that the stream already has are
        compared instead of appended, so that none is duplicated or left out::

            client.import_events(visits, "visits.ndjson", first_offset=0)

        ``progress`` is a function that receives a ``Progress`` after each batch, ``True`` for a
        tqdm progress bar, or ``False``; by default there is a bar if tqdm is installed and standard
        error is a terminal. ``timeout_ms`` applies to each call to the database.
        """
        if isinstance(source, AsyncIterable):
            raise TypeError("source yields its events asynchronously; use an AsyncClient")
        stream = transfers.TransferStream(step_here, self._handle, stream_id, timeout_ms)
        work = transfers.import_events(stream, source, first_offset, batch_events, progress)
        return finish(work)

    # Reading.

    def read(
        self,
        stream_id: StreamId,
        from_offset: int = 0,
        max_events: int = READ_EVENTS,
        *,
        types: Texts = None,
        subjects: Texts = None,
        max_bytes: int = 0,
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> Page:
        """Reads events in order; at the end of the stream the page is empty.

        The page has at most ``max_events`` events and about ``max_bytes`` bytes (0 means the limit
        of 16 MiB), but at least one event. To read more than one page, use ``events`` or ``pages``.
        Raises OffsetOutOfRangeError if ``from_offset`` is beyond the end.

        With ``types`` or ``subjects``, each a text or a list that is not empty, it reads only
        events that have one of each, as ``SourcedEvent``. Continue at the page's ``end_offset``.

        A read sees every append that was acknowledged before it began. ``min_position`` waits for a
        position that another call returned; ``stale`` allows older data from a member that lags
        behind.
        """
        call = timeout_ms, min_position, stale, packed_filter(types, subjects)
        return run(
            operations.read(self._handle, stream_id, from_offset, max_events, max_bytes, *call)
        )

    def events(
        self,
        stream_id: StreamId,
        from_offset: int = 0,
        *,
        types: Texts = None,
        subjects: Texts = None,
        page_events: int = PAGE_EVENTS,
        timeout_ms: int | None = None,
    ) -> Iterator[Event]:
        """Iterates over the events from an offset to the end of the stream, page by page.

        ``types`` and ``subjects`` are as in ``read``, also for ``pages`` and ``event_table``.
        """
        for page in self.pages(
            stream_id,
            from_offset,
            types=types,
            subjects=subjects,
            page_events=page_events,
            timeout_ms=timeout_ms,
        ):
            yield from page

    def pages(
        self,
        stream_id: StreamId,
        from_offset: int = 0,
        *,
        types: Texts = None,
        subjects: Texts = None,
        page_events: int = PAGE_EVENTS,
        timeout_ms: int | None = None,
    ) -> Iterator[Page]:
        """Iterates over the pages from an offset to the end of the stream."""
        wanted = packed_filter(types, subjects)
        reader = operations.Reader(
            self._handle, stream_id, from_offset, page_events, timeout_ms, wanted
        )
        try:
            while (page := run(reader.next())) is not None:
                yield page
        finally:
            reader.close()

    def event_table(
        self,
        stream_id: StreamId,
        from_offset: int = 0,
        *,
        types: Texts = None,
        subjects: Texts = None,
        attributes: bool = False,
        page_events: int = PAGE_EVENTS,
        timeout_ms: int | None = None,
    ) -> EventTable:
        """Returns the events from an offset to the end of the stream as columns.

        The columns are ``offset``, ``timestamp`` and ``data``. ``attributes=True`` adds ``type``,
        ``subject``, ``event_id``, ``time`` and ``metadata``, which are null where an event lacks
        them. The data is copied only once, into one batch per page::

            frame = client.event_table(visits).to_polars()
        """
        arguments = stream_id, from_offset, page_events, timeout_ms, packed_filter(types, subjects)
        return EventTable(lambda: operations.Reader(self._handle, *arguments), attributes)

    def export_events(
        self,
        stream_id: StreamId,
        target: PathOrFile,
        *,
        from_offset: int = 0,
        to_offset: int | None = None,
        resume: bool = False,
        page_events: int = PAGE_EVENTS,
        progress: ProgressChoice = None,
        timeout_ms: int | None = None,
    ) -> Transferred:
        """Writes the events that a stream has now to a file, as NDJSON.

        Each line is an object with ``offset``, ``timestamp``, and ``data``, or ``data_base64`` if
        the data is not UTF-8, and the event's attributes, exactly as ``kimberlite export`` writes
        it. ``target`` is a file opened in binary mode, or a file name: if it ends with ``.gz``, the
        file is compressed, and a file with PHI is readable only by its owner. If the file exists,
        the call raises FileExistsError, unless ``resume`` is true: then anything after the file's
        last complete event is removed, and the missing events are added. That last event must be
        the stream's, or OffsetMismatchError is raised::

            client.export_events(visits, "visits.ndjson", resume=True)

        To export only a part, set ``from_offset`` and ``to_offset``; the event at ``to_offset`` is
        not included. ``progress`` and ``timeout_ms`` are as in ``import_events``.
        """
        stream = transfers.TransferStream(step_here, self._handle, stream_id, timeout_ms)
        work = transfers.export_events(
            stream, target, from_offset, to_offset, resume, page_events, progress
        )
        return finish(work)

    def subscribe(
        self,
        stream_id: StreamId,
        from_offset: int = 0,
        *,
        types: Texts = None,
        subjects: Texts = None,
        timeout_ms: int | None = None,
    ) -> Subscription:
        """Delivers the events from an offset on, then each new event as it is committed.

        ``types`` and ``subjects`` are as in ``read``. Iterate over it, or call its ``next_page``::

            with client.subscribe(visits) as subscription:
                for event in subscription:
                    print(event.offset, event.data)
        """
        wanted = packed_filter(types, subjects)
        opened = partial(Subscription, self, filtered=wanted is not None)
        return run(
            operations.subscribe(self._handle, stream_id, from_offset, wanted, timeout_ms, opened)
        )

    # Following all streams.

    def follow(
        self,
        start: int | Place | Literal["now"] = 0,
        *,
        prefix: str = "",
        data_classes: Classes = None,
        types: Texts = None,
        subjects: Texts = None,
        timeout_ms: int | None = None,
    ) -> Follower:
        """Delivers the events of all streams, also of those created later, in one order.

        ``start`` is a position whose events come first (0 for all), a ``Place``, or ``"now"`` for
        new events only. A stream's name must begin with ``prefix``, whatever the case of ASCII
        letters, and it must have one of the ``data_classes``. ``types`` and ``subjects`` are as in
        ``read``::

            with client.follow(prefix="account-") as follower:
                for event in follower:
                    print(event.stream, event.offset, event.type)
        """
        wanted = packed_filter(types, subjects, prefix, data_classes)
        opened = partial(Follower, self, filtered=True)
        return run(following.follow(self._handle, start, wanted, timeout_ms, opened))

    def reader(
        self,
        name: str,
        start: int | Literal["now"] = 0,
        *,
        prefix: str = "",
        data_classes: Classes = None,
        types: Texts = None,
        subjects: Texts = None,
        timeout_ms: int | None = None,
    ) -> NamedReader:
        """Follows from the place that the database keeps under a name, which ``commit`` moves.

        Only a new reader begins at ``start``; the filters are those of ``follow``. A reader has one
        owner at a time: this waits until another has closed it or has been silent for seconds, and
        raises ReaderTakenError at the deadline::

            with client.reader("billing") as reader:
                for event in reader:
                    handle(event)
                    reader.commit(event)
        """
        wanted = packed_filter(types, subjects, prefix, data_classes)
        opened = partial(NamedReader, self, filtered=True)
        return run(following.open_reader(self._handle, name, start, wanted, timeout_ms, opened))

    def list_readers(self, *, timeout_ms: int | None = None) -> list[ReaderInfo]:
        """Lists the tenant's named readers by name, with how far each is behind."""
        return run(following.list_readers(self._handle, timeout_ms))

    def delete_reader(self, name: str, *, timeout_ms: int | None = None) -> None:
        """Forgets a named reader, if there is one. Its owner gets ReaderTakenError."""
        run(following.delete_reader(self._handle, name, timeout_ms))

    # Queries.

    @overload
    def query(
        self,
        sql: str,
        params: Params = (),
        *,
        row_type: None = None,
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[Row]: ...
    @overload
    def query(
        self,
        sql: str,
        params: Params = (),
        *,
        row_type: type[RowT],
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[RowT]: ...
    def query(
        self,
        sql: str,
        params: Params = (),
        *,
        row_type: type[Any] | None = None,
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[Any]:
        """Runs one SELECT statement; each stream is a table with columns id, timestamp and data.

        ``id`` is the event's offset, ``timestamp`` its commit time in Unix seconds, and ``data``
        its bytes, which SQLite's JSON functions can read. A list of parameters fills in ``?`` and
        ``?1``, and a mapping ``:name``, ``@name`` and ``$name``::

            rows = client.query(
                "SELECT id, data ->> '$.reason' AS why FROM visits WHERE data ->> '$.patient' = ?",
                [7],
            )
            print(rows[0]["why"], rows[0][1])

        With ``row_type``, a dataclass or named tuple whose fields are named like the columns, the
        rows are objects of that type. Fields annotated as datetime, date, Decimal, UUID, bool or an
        Enum get such a value, or InvalidArgumentError names the column that does not fit. Values of
        other fields are as SQLite returns them. Raises QuerySyntaxError, whose ``value`` is the
        byte offset in the statement, and QueryExecutionError.
        """
        query = queries.query(self._handle, sql, params, timeout_ms, min_position, stale)
        return rows_as(run(query), row_type)

    @overload
    def query_at(
        self,
        sql: str,
        params: Params = (),
        *,
        position: int | None = None,
        timestamp: datetime.datetime | None = None,
        timestamp_ns: int | None = None,
        row_type: None = None,
        timeout_ms: int | None = None,
    ) -> QueryResult[Row]: ...
    @overload
    def query_at(
        self,
        sql: str,
        params: Params = (),
        *,
        position: int | None = None,
        timestamp: datetime.datetime | None = None,
        timestamp_ns: int | None = None,
        row_type: type[RowT],
        timeout_ms: int | None = None,
    ) -> QueryResult[RowT]: ...
    def query_at(
        self,
        sql: str,
        params: Params = (),
        *,
        position: int | None = None,
        timestamp: datetime.datetime | None = None,
        timestamp_ns: int | None = None,
        row_type: type[Any] | None = None,
        timeout_ms: int | None = None,
    ) -> QueryResult[Any]:
        """Runs one SELECT statement over the streams as they were at a moment in the past.

        Specify the moment by a ``position`` that another call returned, by a ``timestamp`` with a
        time zone, or by ``timestamp_ns``, in nanoseconds since the Unix epoch. The result's
        ``position`` is the one that was used.
        """
        at = queries.as_of(position, timestamp, timestamp_ns)
        query = queries.query(self._handle, sql, params, timeout_ms, at=at)
        return rows_as(run(query), row_type)

    def query_cursor(
        self, sql: str, params: Params = (), *, timeout_ms: int | None = None
    ) -> Cursor:
        """Runs one SELECT statement and returns its rows in batches, for results of any size.

        ``timeout_ms`` limits the wait for the first response and for each batch; when it expires,
        the query stops and TimedOutError is raised. The whole query is subject to the database's
        own time limit.
        """
        opened = partial(Cursor, self)
        return run(queries.query_cursor(self._handle, sql, params, timeout_ms, opened))

    # Verification.

    def verify(self, stream_id: StreamId, *, timeout_ms: int | None = None) -> Verification:
        """Verifies the stream's hash chain on the server."""
        return run(operations.verify(self._handle, stream_id, timeout_ms))

    def verify_locally(self, stream_id: StreamId, *, timeout_ms: int | None = None) -> Verification:
        """Reads the stream up to its current end and verifies its hash chain in this process.

        It trusts the server only for the stream's name, class and head: the result is invalid if
        events are withheld or if the chain ends with another head. The deadline applies to each
        read.
        """
        return run(operations.verify_locally(self._handle, stream_id, timeout_ms))

    # Closing.

    def close(self, timeout_ms: int = CLOSE_TIMEOUT_MS) -> None:
        """Ends every pending call with ClosedError and closes the client.

        Closing it again does nothing. Raises TimedOutError if the database needs longer; it then
        finishes in the background. A client from ``acting_for`` only refuses further calls.
        """
        if not (self._close_acting() or self._closed):
            operation = operations.close(self._handle, timeout_ms)
            self._closed = True
            try:
                run(operation)
            except BaseException:
                # If an interrupt left it open, nothing would close it any more.
                discard_client(self._handle)
                raise
            finally:
                self._clear_feeds()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


class Cursor(AnyCursor, ArrowSource):
    """A query's rows, read in batches. Iterate over it, or pass it to an Arrow consumer."""

    def next_batch(self) -> list[Row] | None:
        """Returns the next rows, or None after the last."""
        if rest := list(drained(self._feed.items)):
            return rest
        values = run(queries.cursor_next(self._handle, self._feed.batches))
        return None if values is None else typed(self.columns, values, None)

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the remaining rows as a PyCapsule of Arrow's C stream, which then owns them.

        A column has its declared type, or otherwise the type of its first values. To fix the types,
        use CAST or ``pyarrow.RecordBatchReader.from_stream(cursor, schema)``. While the
        consumer waits for a batch, Ctrl-C has no effect.
        """
        return self._export(requested_schema)

    def __iter__(self) -> Iterator[Row]:
        while (batch := self.next_batch()) is not None:
            self._feed.items.extend(batch)
            yield from drained(self._feed.items)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def version() -> str:
    """Returns the version of the native library."""
    text: bytes = quick.kmb_version()
    return text.decode()


__all__ = ["Client", "Cursor", "Follower", "NamedReader", "Subscription", "version"]

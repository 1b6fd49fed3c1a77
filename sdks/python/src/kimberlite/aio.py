"""The asyncio client."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Sequence
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Callable, Literal, Self, TypeVar, Unpack, overload

from kimberlite import _following as following
from kimberlite import _operations as operations
from kimberlite import _queries as queries
from kimberlite import _reads as reads
from kimberlite._appends import Appends, StreamAppend, SubjectCondition, Transaction, Unchanged
from kimberlite._arrow import AsyncEventTable
from kimberlite._async_cursors import AsyncBatches, AsyncCursor, with_arrow_types
from kimberlite._async_runtime import AsyncClientBase, iterate
from kimberlite._async_subscriptions import (
    AsyncFollower,
    AsyncNamedReader,
    AsyncSubscription,
    OnState,
)
from kimberlite._async_workers import AsyncWorkerMethods
from kimberlite._batches import BATCH_EVENTS
from kimberlite._completions import discard_client
from kimberlite._error_base import AppendKey
from kimberlite._events import Event, Offset, Place, StreamId
from kimberlite._filters import Classes, Prefix, Texts, packed_filter
from kimberlite._generated import DataClass
from kimberlite._generated_abi import CLOSE_TIMEOUT_MS, PAGE_EVENTS, READ_EVENTS
from kimberlite._generated_async_admin_methods import AsyncAdminMethods
from kimberlite._operations import version
from kimberlite._overrides import remember_methods
from kimberlite._pages import Page
from kimberlite._rows import QueryResult, Row

if TYPE_CHECKING:
    import datetime
    from types import TracebackType

    from kimberlite._attributes import Appendable
    from kimberlite._before_write import BeforeWrite
    from kimberlite._generated import ClientOptions
    from kimberlite._progress import ProgressChoice
    from kimberlite._results import AppendResult, StreamInfo, TransactResult
    from kimberlite._transfers import AsyncSource, PathOrFile, Transferred
    from kimberlite.types import Params

RowT = TypeVar("RowT")
SubscriptionT = TypeVar("SubscriptionT", bound=AsyncSubscription)

_first_offset: Callable[[Any], Offset] = itemgetter(0)


@remember_methods
class AsyncClient(AsyncClientBase, AsyncAdminMethods, AsyncWorkerMethods):
    """A connection to a database, on a server or embedded in this process.

    Use it as a context manager, or call ``close``::

        async with await AsyncClient.connect(["embedded:./clinic"], tenant_id=1) as client:
            visits = await client.create_stream("visits", DataClass.PHI)
            await client.append(visits, [b'{"patient": 7}'])
            async for event in client.events(visits):
                print(event.offset, event.data)

    Every call returns within its ``timeout_ms``, which defaults to the client's, and raises a
    subclass of ``KimberliteError`` if it fails. The blocking client is thread-safe, and Ctrl-C
    interrupts its calls. An asyncio client belongs to the event loop that connected it, and
    supports cancellation, ``asyncio.timeout`` and ``asyncio.wait_for``.
    """

    @classmethod
    async def connect(
        cls,
        addresses: Sequence[str],
        tenant_id: int,
        auth_token: str | None = None,
        *,
        before_write: BeforeWrite | None = None,
        **options: Unpack[ClientOptions],
    ) -> Self:
        """Connects to the first address that responds.

        An address is ``host:port``, ``tls://host:port``, ``embedded:<directory>`` for a database in
        this process, or ``memory:`` for one in memory that lasts as long as its client. If there
        are several addresses, they must belong to members of the same database. ``auth_token`` is
        issued by the server's administrator; an embedded database does not need one.
        A bare host uses TLS except on loopback; ``tcp://`` opts out.

        The options are those of ``ClientOptions``, among them ``timeout_ms``, the deadline of calls
        that do not set their own (30 s), ``connect_timeout_ms`` (10 s), and ``tls_ca_file``.

        ``before_write(event, stream)`` receives every event that this client, its acting clients
        and aggregates are about to write, as a ``NewEvent``, with the stream's id or name as the
        call gave it. It returns the event to write, or raises to reject the whole write. It may run
        more than once for an event, and must then return the same result.

        Raises ConnectionFailedError if no server can be reached, and AuthFailedError,
        TenantNotFoundError or PermissionDeniedError if a server rejects the client.
        """
        if not (before_write is None or callable(before_write)):
            raise TypeError(f"before_write must be a function, not {type(before_write).__name__}")
        chosen = operations.Options(addresses, tenant_id, auth_token, dict(options))
        client = await cls._connect(chosen, tenant_id)
        client._addresses = tuple(addresses)
        client._before_write = before_write
        return client

    # Streams.

    async def create_stream(
        self,
        name: str,
        data_class: DataClass,
        *,
        exact_name: bool = False,
        timeout_ms: int | None = None,
    ) -> StreamId:
        """Creates a stream, or returns the id of the existing one with the same name and class.

        The data class decides what is audited: for ``DataClass.PHI``, every read and query. Raises
        StreamExistsError if a stream of that name has another data class.

        A name that differs only in case from an existing stream's raises StreamExistsError. A
        server of 0.1.1 checks this only with ``exact_name``.
        """
        return await self._queue.run(
            operations.create_stream(self._handle, name, data_class, exact_name, timeout_ms)
        )

    async def stream_info(
        self, stream: StreamId | str, *, timeout_ms: int | None = None
    ) -> StreamInfo:
        """Returns information about a stream, given its id or its name."""
        return await self._queue.run(reads.stream_info(self._handle, stream, timeout_ms))

    # Appending.

    async def append(
        self,
        stream_id: StreamId | str,
        events: Iterable[Appendable],
        *,
        expected_offset: int | None = None,
        key: AppendKey | None = None,
        # generated: python_parameters(append_options)
        idempotent: bool = False,
        create_stream: DataClass | None = None,
        traceparent: str | None = None,
        read_position: int = 0,
        request_id: str | None = None,
        history_position: int = 0,
        # /generated
        conditions: Iterable[SubjectCondition] = (),
        timeout_ms: int | None = None,
    ) -> Offset:
        """Appends events, all or none, and returns the first offset once they are durable.

        ``stream_id`` is the stream's id or its name.

        An event can be any bytes, up to 8 MiB, or a ``NewEvent``, which has attributes too; a batch
        can have up to 65,536 events and 16 MiB. If ``expected_offset`` is not the stream's next
        offset, the call raises OffsetMismatchError, whose ``value`` is the actual next offset.
        Each ``SubjectCondition`` in ``conditions`` makes the same check for a single subject.

        Append options:
            - ``idempotent``: Deduplicates the write by event id, which every event must have. A
              repeat returns the first result, even in another process. The same id with other
              content fails with ``EventIdConflictError``.
            - ``create_stream``: Creates the stream with this data class if it does not exist, and
              fails with ``StreamExistsError`` if it has another class. Only for appends by stream
              name.
            - ``traceparent``: Adds this W3C trace context to the metadata of each event that has
              none.
            - ``read_position``: Fails the append with ``RemovedError`` if any of the stream's
              events were erased after this position. Pass that of the first page from which the new
              events are derived.
            - ``request_id``: Makes the append ``idempotent``, and gives its events ids that consist
              of this one and their index. They must have no ids of their own.
            - ``history_position``: Fails the write with ``RemovedError`` if events that it was
              derived from were erased after this position. In a stream with subject conditions,
              only those subjects count, and each condition must start directly after the last event
              that was read, or at 0 without any.

        After a timeout, a cancellation or a close, the append may have committed. An idempotent
        append can be repeated as it is; retry any other with ``key=append_key_of(error)``.
        """
        # generated: python_tuple(append_options)
        summary_type = None
        stream_names = None
        options = (
            idempotent,
            create_stream,
            traceparent,
            read_position,
            request_id,
            history_position,
            summary_type,
            stream_names,
        )
        # /generated
        given = expected_offset, key, conditions, options
        write = StreamAppend(
            self._handle, self._before_write, stream_id, events, given, timeout_ms, _first_offset
        )
        return await self._queue.run(write)

    async def append_result(
        self,
        stream_id: StreamId | str,
        events: Iterable[Appendable],
        *,
        expected_offset: int | None = None,
        key: AppendKey | None = None,
        # generated: python_parameters(append_options)
        idempotent: bool = False,
        create_stream: DataClass | None = None,
        traceparent: str | None = None,
        read_position: int = 0,
        request_id: str | None = None,
        history_position: int = 0,
        # /generated
        conditions: Iterable[SubjectCondition] = (),
        timeout_ms: int | None = None,
    ) -> AppendResult:
        """Appends like ``append``, and also returns the time, position and ``repeated``."""
        from kimberlite._results import append_result

        # generated: python_tuple(append_options)
        summary_type = None
        stream_names = None
        options = (
            idempotent,
            create_stream,
            traceparent,
            read_position,
            request_id,
            history_position,
            summary_type,
            stream_names,
        )
        # /generated
        given = expected_offset, key, conditions, options
        write = StreamAppend(
            self._handle, self._before_write, stream_id, events, given, timeout_ms, append_result
        )
        return await self._queue.run(write)

    async def transact(
        self,
        appends: Appends,
        *,
        unchanged: Unchanged = (),
        key: AppendKey | None = None,
        # generated: python_parameters(append_options, transaction=true)
        idempotent: bool = False,
        traceparent: str | None = None,
        history_position: int = 0,
        # /generated
        conditions: Iterable[SubjectCondition] = (),
        timeout_ms: int | None = None,
    ) -> TransactResult:
        """Appends to several streams, all or nothing, at one position.

        Each append is an ``Append`` or a tuple of its fields, one per stream. ``unchanged``
        names further streams with the next offset that they must still have::

            await client.transact(
                [Append(stock, [b"-1"], expected_offset=4), Append(orders, [b"one lamp"])],
                unchanged=[(prices, 17)],
            )

        The ``stream_id`` of an OffsetMismatchError is the stream that has changed. The limits of
        one append apply to all events together. ``key``, ``idempotent`` and ``conditions`` are as
        in ``append``, except that each condition must name its stream.
        """
        from kimberlite._results import transact_result

        # generated: python_tuple(append_options, transaction=true)
        create_stream = None
        read_position = 0
        request_id = None
        summary_type = None
        stream_names = None
        options = (
            idempotent,
            create_stream,
            traceparent,
            read_position,
            request_id,
            history_position,
            summary_type,
            stream_names,
        )
        # /generated
        given = None, key, conditions, options
        write = Transaction(
            self._handle, self._before_write, appends, unchanged, given, timeout_ms, transact_result
        )
        return await self._queue.run(write)

    async def import_events(
        self,
        stream_id: StreamId | str,
        source: AsyncSource,
        *,
        records: str | None = None,
        first_offset: int | None = None,
        skip_erased: bool = False,
        batch_events: int = BATCH_EVENTS,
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
        leaves nothing behind; it may be compressed with gzip. With any other source, the events
        before an error are appended. In a PHI stream, each event gets its own block, so that its
        proof discloses no other event. A file is UTF-8, or UTF-16 with a byte order mark.

        A JSON document that is a list of records raises InvalidArgumentError, which names the path
        to pass as ``records``: ``"$[*]"`` for an array, ``"$.Records[*]"`` for a CloudTrail log, or
        ``"$.entry[*].resource"`` for a FHIR Bundle. ``"$"`` stores each document whole.

        An event that was exported from this database and then erased raises RemovedError, which
        names its line. Nothing is appended from a list or a seekable file, and otherwise only the
        earlier batches. With ``skip_erased``, such an event becomes an empty placeholder instead.

        With ``first_offset``, the offset at which the source's first event belongs, an import can
        be interrupted at any point and started again: events that the stream already has are
        compared instead of appended, so that none is duplicated or left out::

            await client.import_events(visits, "visits.ndjson", first_offset=0)

        ``progress`` is a function that receives a ``Progress`` after each batch, ``True`` for a
        tqdm progress bar, or ``False``; by default there is a bar if tqdm is installed and standard
        error is a terminal. ``timeout_ms`` applies to each call to the database.
        """
        from kimberlite import _transfers as transfers

        stream = transfers.TransferStream(self._queue.step, self._handle, stream_id, timeout_ms)
        self._check_source(source)
        options = records, first_offset, skip_erased, batch_events, progress
        work = transfers.import_events(stream, self._before_write, source, *options)
        return await self._queue.finish(work)

    # Reading.

    async def read(
        self,
        stream_id: StreamId | str,
        from_offset: int = 0,
        max_events: int = READ_EVENTS,
        *,
        types: Texts = ...,
        subjects: Texts = ...,
        # generated: python_parameters(read_options)
        backwards: bool = False,
        before_offset: int | None = None,
        skip_expired: bool = False,
        last_timestamp_ns: int = 0,
        as_of: int | datetime.datetime | None = None,
        whole_history: bool = False,
        history_position: int = 0,
        as_of_time_ns: int | None = None,
        # /generated
        max_bytes: int = 0,
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> Page:
        """Reads events in order; at the end of the stream the page is empty.

        ``stream_id`` is the stream's id or its name.

        The page has at most ``max_events`` events and about ``max_bytes`` bytes (0 means the limit
        of 16 MiB), but at least one event. To read more than one page, use ``events`` or ``pages``.
        Raises OffsetOutOfRangeError if ``from_offset`` is beyond the end.

        ``types`` and ``subjects``, each a string or a list, select only matching events. ``None``
        and an empty list are rejected; the default, ``...``, selects all.
        To continue, pass the page's ``resume_offset`` as ``from_offset``, or as ``before_offset``
        when reading backwards.

        Read options:
            - ``backwards``: Returns the newest events first, each with its origin.
            - ``before_offset``: Sets the exclusive upper bound of a read with ``backwards``; by
              default the end of the stream.
            - ``skip_expired``: Skips expired events instead of failing with ``RemovedError``.
            - ``last_timestamp_ns``: Gives the commit time of the last event that the application
              has read from the stream. The read fails with ``OffsetOutOfRangeError`` if the stream
              was recreated or restored, and no longer has that event. In nanoseconds since the Unix
              epoch; 0 means unset.
            - ``as_of``: Omits the events after this position. Removed events stay removed. It also
              takes an aware ``datetime``.
            - ``whole_history``: Fails with ``RemovedError`` if an erasure took some events of the
              subjects and left others; a forward read checks only those from its start on. Without
              subjects, a forward read fails if earlier events were erased after its first one was
              appended, and a backward read if any event before its start was removed.
            - ``history_position``: Fails a forward read with ``RemovedError`` if events before its
              start were removed after this position. With subjects, only their erasures count, and
              the read must start directly after the last event that was read.
            - ``as_of_time_ns``: Omits the events that were committed after this time. It cannot be
              combined with ``as_of``. In nanoseconds since the Unix epoch.

        A read sees every append that was acknowledged before it began. ``min_position`` waits for a
        position that another call returned; ``stale`` allows older data from a member that lags
        behind.
        """
        call = operations.call_options(timeout_ms, min_position, stale)
        # generated: python_tuple(read_options)
        as_of, as_of_time_ns = reads.past(as_of, as_of_time_ns)
        options = (
            backwards,
            before_offset,
            skip_expired,
            last_timestamp_ns,
            as_of,
            whole_history,
            history_position,
            as_of_time_ns,
        )
        # /generated
        read = reads.Read(
            self._handle, stream_id, from_offset, max_events, call,
            types, subjects, options, max_bytes,
        )  # fmt: skip
        return await self._queue.run(read)

    def events(
        self,
        stream_id: StreamId | str,
        from_offset: int = 0,
        *,
        types: Texts = ...,
        subjects: Texts = ...,
        # generated: python_parameters(read_options)
        backwards: bool = False,
        before_offset: int | None = None,
        skip_expired: bool = False,
        last_timestamp_ns: int = 0,
        as_of: int | datetime.datetime | None = None,
        whole_history: bool = False,
        history_position: int = 0,
        as_of_time_ns: int | None = None,
        # /generated
        page_events: int = PAGE_EVENTS,
        max_bytes: int = 0,
        timeout_ms: int | None = None,
    ) -> AsyncGenerator[Event, None]:
        """Iterates over the events from an offset to the end of the stream, page by page.

        The options are those of ``read``; limits and the timeout apply to each page. After an error
        or a cancellation, the iterator continues where it stopped.
        """
        # generated: python_tuple(read_options)
        as_of, as_of_time_ns = reads.past(as_of, as_of_time_ns)
        options = (
            backwards,
            before_offset,
            skip_expired,
            last_timestamp_ns,
            as_of,
            whole_history,
            history_position,
            as_of_time_ns,
        )
        # /generated
        selection = reads.Selection(stream_id, from_offset, types, subjects, options)
        return self._iterate(selection, (page_events, max_bytes, timeout_ms), whole=False)

    def pages(
        self,
        stream_id: StreamId | str,
        from_offset: int = 0,
        *,
        types: Texts = ...,
        subjects: Texts = ...,
        # generated: python_parameters(read_options)
        backwards: bool = False,
        before_offset: int | None = None,
        skip_expired: bool = False,
        last_timestamp_ns: int = 0,
        as_of: int | datetime.datetime | None = None,
        whole_history: bool = False,
        history_position: int = 0,
        as_of_time_ns: int | None = None,
        # /generated
        page_events: int = PAGE_EVENTS,
        max_bytes: int = 0,
        timeout_ms: int | None = None,
    ) -> AsyncGenerator[Page, None]:
        """Iterates like ``events``, but over whole pages."""
        # generated: python_tuple(read_options)
        as_of, as_of_time_ns = reads.past(as_of, as_of_time_ns)
        options = (
            backwards,
            before_offset,
            skip_expired,
            last_timestamp_ns,
            as_of,
            whole_history,
            history_position,
            as_of_time_ns,
        )
        # /generated
        selection = reads.Selection(stream_id, from_offset, types, subjects, options)
        return self._iterate(selection, (page_events, max_bytes, timeout_ms), whole=True)

    def _iterate(
        self, selection: reads.Selection, limits: tuple[int, int, int | None], whole: bool
    ) -> AsyncGenerator[Any, None]:
        buffer = reads.PageBuffer(lambda: reads.Reader(self._handle, selection, *limits), selection)
        self._register(buffer)
        offer = partial(AsyncBatches(self._queue, buffer).offer, whole)
        return iterate(self._queue, offer, buffer.close)

    def event_table(
        self,
        stream_id: StreamId | str,
        from_offset: int = 0,
        *,
        types: Texts = ...,
        subjects: Texts = ...,
        # generated: python_parameters(read_options)
        backwards: bool = False,
        before_offset: int | None = None,
        skip_expired: bool = False,
        last_timestamp_ns: int = 0,
        as_of: int | datetime.datetime | None = None,
        whole_history: bool = False,
        history_position: int = 0,
        as_of_time_ns: int | None = None,
        # /generated
        attributes: bool = False,
        page_events: int = PAGE_EVENTS,
        timeout_ms: int | None = None,
    ) -> AsyncEventTable:
        """Returns the events from an offset to the end of the stream as columns.

        The columns are ``offset``, ``timestamp`` and ``data``. ``attributes=True`` adds ``type``,
        ``subject``, ``event_id``, ``time`` and ``metadata``, which are null where an event lacks
        them. The data is copied only once, into one batch per page::

            frame = await client.event_table(visits).to_polars()
        """
        # generated: python_tuple(read_options)
        as_of, as_of_time_ns = reads.past(as_of, as_of_time_ns)
        options = (
            backwards,
            before_offset,
            skip_expired,
            last_timestamp_ns,
            as_of,
            whole_history,
            history_position,
            as_of_time_ns,
        )
        # /generated
        selection = reads.Selection(stream_id, from_offset, types, subjects, options)
        arguments = selection, page_events, 0, timeout_ms
        return AsyncEventTable(lambda: reads.Reader(self._handle, *arguments), attributes)

    async def export_events(
        self,
        stream_id: StreamId | str,
        target: PathOrFile,
        *,
        from_offset: int = 0,
        to_offset: int | None = None,
        resume: bool = False,
        keep_erased: bool = False,
        skip_expired: bool = False,
        page_events: int = PAGE_EVENTS,
        progress: ProgressChoice = None,
        timeout_ms: int | None = None,
    ) -> Transferred:
        """Writes the events that a stream has now to a file, as NDJSON.

        Each line is an object with ``offset``, ``timestamp``, and ``data``, or ``data_base64`` if
        the data is not UTF-8, and the event's attributes, exactly as ``kimberlite export`` writes
        it. ``target`` is a file opened in binary mode, or a file name: if it ends with ``.gz``, the
        file is compressed. On Unix, a named file is readable only by its owner. If the file exists,
        the call raises FileExistsError, unless ``resume`` is true: then anything after the file's
        last complete event is removed, and the missing events are added. That last event must be
        the stream's, or OffsetMismatchError is raised::

            await client.export_events(visits, "visits.ndjson", resume=True)

        If the file has events that were erased since, resuming raises RemovedError, unless
        ``keep_erased`` is true.

        An expired event raises RemovedError, unless ``skip_expired`` is true. The file's offsets
        then have gaps, so pass the option again to resume it.

        To export only a part, set ``from_offset`` and ``to_offset``; the event at ``to_offset`` is
        not included. ``progress`` and ``timeout_ms`` are as in ``import_events``.
        """
        from kimberlite import _transfers as transfers

        stream = transfers.TransferStream(self._queue.step, self._handle, stream_id, timeout_ms)
        work = transfers.export_events(
            stream,
            target,
            from_offset,
            to_offset,
            resume,
            keep_erased,
            skip_expired,
            page_events,
            progress,
        )
        return await self._queue.finish(work)

    async def subscribe(
        self,
        stream_id: StreamId | str,
        from_offset: int = 0,
        *,
        types: Texts = ...,
        subjects: Texts = ...,
        # generated: python_parameters(subscribe_options)
        skip_expired: bool = False,
        last_timestamp_ns: int = 0,
        from_now: bool = False,
        until_now: bool = False,
        until_position: int = 0,
        removal_notices: bool = False,
        accept_gap: bool = False,
        # /generated
        on_state: OnState = None,
        timeout_ms: int | None = None,
    ) -> AsyncSubscription:
        """Delivers the events from an offset on, then each new event as it is committed.

        Subscription options:
            - ``skip_expired``: Skips expired events instead of failing with ``RemovedError``.
            - ``last_timestamp_ns``: Gives the commit time of the last event that the application
              processed. Subscribing fails with ``OffsetOutOfRangeError`` if the database no longer
              has that history. In nanoseconds since the Unix epoch; 0 means unset.
            - ``from_now``: Starts after the existing events, in place of an offset or a place. An
              existing named reader or group resumes as usual.
            - ``until_now``: Ends a subscription to all streams after the events that exist when it
              is opened. Loops over it then end normally.
            - ``until_position``: Ends it after the events of this position instead, with or without
              ``until_now``; 0 means unset. A future position is ``OffsetOutOfRangeError``.
            - ``removal_notices``: Also delivers a removal notice, in order with the events,
              whenever events of the selected streams are erased or expire.
            - ``accept_gap``: Lets a named reader or group continue without the passed events of
              streams or types that its filter or grants did not include then. By default, it fails
              with ``OffsetOutOfRangeError``.

        ``types`` and ``subjects`` are as in ``read``. ``on_state`` is called with each new
        ``SubscriptionState``, from within the loop or ``next_page``::

            async with await client.subscribe(visits) as subscription:
                async for event in subscription:
                    print(event.offset, event.data)
        """
        # generated: python_tuple(subscribe_options)
        options = (
            skip_expired,
            last_timestamp_ns,
            from_now,
            until_now,
            until_position,
            removal_notices,
            accept_gap,
        )
        # /generated
        wanted = packed_filter(types, subjects)
        opened = self._opener(AsyncSubscription, wanted is not None or removal_notices, on_state)
        return await self._queue.run(
            following.subscribe(
                self._handle, stream_id, from_offset, wanted, options, timeout_ms, opened
            )
        )

    def _opener(
        self, kind: type[SubscriptionT], sourced: bool, on_state: OnState
    ) -> Callable[[int], SubscriptionT]:
        if not (on_state is None or callable(on_state)):
            raise TypeError(f"on_state must be a function, not {type(on_state).__name__}")
        return partial(kind, self, self._queue, sourced, on_state)

    # Following all streams.

    async def follow(
        self,
        start: int | Place | Literal["now"] = 0,
        *,
        prefix: Prefix = ...,
        data_classes: Classes = ...,
        types: Texts = ...,
        subjects: Texts = ...,
        # generated: python_parameters(subscribe_options)
        skip_expired: bool = False,
        last_timestamp_ns: int = 0,
        from_now: bool = False,
        until_now: bool = False,
        until_position: int = 0,
        removal_notices: bool = False,
        accept_gap: bool = False,
        # /generated
        on_state: OnState = None,
        timeout_ms: int | None = None,
    ) -> AsyncFollower:
        """Delivers the events of all streams, also of those created later, in one order.

        ``start`` is a position whose events come first (0 for all), a ``Place``, or ``"now"`` for
        new events only. A stream's name must begin with ``prefix``, whatever the case of ASCII
        letters, and it must have one of the ``data_classes``. The other options are those of
        ``subscribe``::

            async with await client.follow(prefix="account-") as follower:
                async for event in follower:
                    print(event.stream, event.offset, event.type)
        """
        # generated: python_tuple(subscribe_options)
        options = (
            skip_expired,
            last_timestamp_ns,
            from_now,
            until_now,
            until_position,
            removal_notices,
            accept_gap,
        )
        # /generated
        wanted = packed_filter(types, subjects, prefix, data_classes)
        opened = self._opener(AsyncFollower, True, on_state)
        return await self._queue.run(
            following.follow(self._handle, start, wanted, options, timeout_ms, opened)
        )

    async def reader(
        self,
        name: str,
        start: int | Literal["now"] = 0,
        *,
        prefix: Prefix = ...,
        data_classes: Classes = ...,
        types: Texts = ...,
        subjects: Texts = ...,
        # generated: python_parameters(subscribe_options)
        skip_expired: bool = False,
        last_timestamp_ns: int = 0,
        from_now: bool = False,
        until_now: bool = False,
        until_position: int = 0,
        removal_notices: bool = False,
        accept_gap: bool = False,
        # /generated
        on_state: OnState = None,
        timeout_ms: int | None = None,
    ) -> AsyncNamedReader:
        """Opens a named reader: a follower whose committed place the database stores.

        Only a new reader begins at ``start``; the filters are those of ``follow``. A reader has one
        owner at a time: this waits until another has closed it or has been silent for seconds, and
        raises ReaderTakenError at the deadline::

            async with await client.reader("billing") as reader:
                async for event in reader:
                    handle(event)
                    await reader.commit(event)
        """
        # generated: python_tuple(subscribe_options)
        options = (
            skip_expired,
            last_timestamp_ns,
            from_now,
            until_now,
            until_position,
            removal_notices,
            accept_gap,
        )
        # /generated
        wanted = packed_filter(types, subjects, prefix, data_classes)
        opened = self._opener(AsyncNamedReader, True, on_state)
        return await self._queue.run(
            following.open_reader(self._handle, name, start, wanted, options, timeout_ms, opened)
        )

    # Queries.

    @overload
    async def query(
        self,
        sql: str,
        params: Params = (),
        *,
        row_type: None = None,
        arrow_types: bool = False,
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[Row]: ...
    @overload
    async def query(
        self,
        sql: str,
        params: Params = (),
        *,
        row_type: type[RowT],
        arrow_types: bool = False,
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[RowT]: ...
    async def query(
        self,
        sql: str,
        params: Params = (),
        *,
        row_type: type[Any] | None = None,
        arrow_types: bool = False,
        min_position: int = 0,
        stale: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[Any]:
        """Runs one SELECT statement; each stream is a table with columns id, timestamp and data.

        ``id`` is the event's offset, ``timestamp`` its commit time in Unix seconds, and ``data``
        its bytes, which SQLite's JSON functions can read. A list of parameters fills in ``?`` and
        ``?1``, and a mapping ``:name``, ``@name`` and ``$name``::

            rows = await client.query(
                "SELECT id, data ->> '$.reason' AS why FROM visits WHERE data ->> '$.patient' = ?",
                [7],
            )
            print(rows[0]["why"], rows[0][1])

        With ``row_type``, a dataclass or named tuple whose fields are named like the columns, the
        rows are objects of that type. Each value is converted exactly to its field's type, or
        InvalidArgumentError names the column and the field. A field annotated as Any gets the
        value as SQLite returns it. Raises QuerySyntaxError, whose ``value`` is the
        byte offset in the statement, and QueryExecutionError.

        With ``arrow_types``, data frames of the result have times, dates and booleans instead of
        numbers and strings. It requires pyarrow and adds a round trip.
        """
        query = queries.query(self._handle, sql, params, row_type, timeout_ms, min_position, stale)
        if arrow_types:
            describe = queries.describe(self._handle, sql, params, timeout_ms, min_position, stale)
            return await with_arrow_types(self._queue, describe, query)
        return await self._queue.run(query)

    @overload
    async def query_at(
        self,
        sql: str,
        params: Params = (),
        *,
        position: int | None = None,
        timestamp: datetime.datetime | None = None,
        timestamp_ns: int | None = None,
        row_type: None = None,
        arrow_types: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[Row]: ...
    @overload
    async def query_at(
        self,
        sql: str,
        params: Params = (),
        *,
        position: int | None = None,
        timestamp: datetime.datetime | None = None,
        timestamp_ns: int | None = None,
        row_type: type[RowT],
        arrow_types: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[RowT]: ...
    async def query_at(
        self,
        sql: str,
        params: Params = (),
        *,
        position: int | None = None,
        timestamp: datetime.datetime | None = None,
        timestamp_ns: int | None = None,
        row_type: type[Any] | None = None,
        arrow_types: bool = False,
        timeout_ms: int | None = None,
    ) -> QueryResult[Any]:
        """Runs one SELECT statement over the streams as they were at a moment in the past.

        Specify the moment by a ``position`` that another call returned, by a ``timestamp`` with a
        time zone, or by ``timestamp_ns``, in nanoseconds since the Unix epoch. The result's
        ``position`` is the one that was used.
        """
        at = queries.as_of(position, timestamp, timestamp_ns)
        query = queries.query(self._handle, sql, params, row_type, timeout_ms, at=at)
        if arrow_types:
            describe = queries.describe(self._handle, sql, params, timeout_ms)
            return await with_arrow_types(self._queue, describe, query)
        return await self._queue.run(query)

    async def query_cursor(
        self,
        sql: str,
        params: Params = (),
        *,
        arrow_types: bool = False,
        timeout_ms: int | None = None,
    ) -> AsyncCursor:
        """Runs one SELECT statement and returns its rows in batches, for results of any size.

        ``timeout_ms`` limits the wait for the first response and for each batch; when it expires,
        the query stops and TimedOutError is raised. The whole query is subject to the database's
        own time limit.
        """
        opened = partial(AsyncCursor, self, self._queue)
        query = queries.query_cursor(self._handle, sql, params, timeout_ms, opened)
        if arrow_types:
            describe = queries.describe(self._handle, sql, params, timeout_ms)
            return await with_arrow_types(self._queue, describe, query)
        return await self._queue.run(query)

    # Closing.

    async def close(self, timeout_ms: int = CLOSE_TIMEOUT_MS) -> None:
        """Ends every pending call with ClosedError and closes the client.

        Closing it again does nothing. Raises TimedOutError if the database needs longer; it then
        finishes in the background. A client from ``acting_for`` only rejects further calls, and
        closing one that was inherited through a fork has no effect on the parent.
        """
        if not (self._close_borrowed() or self._closed):
            operation = operations.close(self._handle, timeout_ms)
            self._closed = True
            try:
                self._close_buffers()
                await self._queue.run(operation)
            except BaseException:
                # If an interrupted close left it open, nothing would close it any more.
                discard_client(self._handle)
                raise
            finally:
                self._queue.release()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()


__all__ = [
    "AsyncClient",
    "AsyncCursor",
    "AsyncFollower",
    "AsyncNamedReader",
    "AsyncSubscription",
    "version",
]

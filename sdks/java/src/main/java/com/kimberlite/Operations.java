package com.kimberlite;

import java.lang.ref.Reference;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.function.Function;
import java.util.function.LongUnaryOperator;
import java.util.stream.IntStream;

/** The operations of both clients, each with its arguments, ready to be run or started. */
final class Operations {
    private static final int APPENDED_NUMBERS = 3;

    private final Connection connection;
    private final CallOptions call;

    Operations(Connection connection, CallOptions call) {
        this.connection = connection;
        this.call = call;
    }

    Connection connection() {
        return connection;
    }

    CallOptions call() {
        return call;
    }

    Operations actingFor(String user, String purpose) {
        return new Operations(connection.actingFor(user, purpose), call);
    }

    /** A native method of a client, with the arguments that all of them have in common. */
    @FunctionalInterface
    private interface Request {
        long submit(long client, long queue, long tag, long timeoutMs, long minPosition, int flags);
    }

    private Operation.Submission submission(Request request) {
        return (queue, tag) ->
                request.submit(
                        connection.handle(),
                        queue,
                        tag,
                        call.timeoutMs(),
                        call.minPosition(),
                        call.flags());
    }

    private <T> Operation<T> copying(Request request, Operation.Decoder<? extends T> decoder) {
        return Operation.copying(connection, submission(request), decoder);
    }

    private <T> Operation<T> adopting(Request request, Operation.Decoder<? extends T> decoder) {
        return Operation.adopting(connection, submission(request), decoder);
    }

    // Streams and tenants.

    Operation<StreamId> createStream(String name, DataClass dataClass) {
        return createStream(name, dataClass.number());
    }

    /** The same with a number, which may be invalid. */
    Operation<StreamId> createStream(String name, int dataClass) {
        byte[] text = Text.utf8(name, "name");
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.createStream(
                                client, queue, tag, timeout, position, flags, text, dataClass),
                completion -> new StreamId(completion.first()));
    }

    Operation<List<StreamInfo>> streams() {
        return copying(
                Native::listStreams,
                completion -> {
                    int count = Native.streamCount(completion.result());
                    List<StreamInfo> streams = new ArrayList<>(count);
                    for (int i = 0; i < count; i++) {
                        streams.add(new StreamInfo(completion.result(), i));
                    }
                    return Collections.unmodifiableList(streams);
                });
    }

    Operation<StreamInfo> stream(StreamId stream) {
        long id = stream.value();
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.streamInfo(client, queue, tag, timeout, position, flags, id),
                completion -> new StreamInfo(completion.result(), 0));
    }

    Operation<StreamInfo> stream(String name) {
        byte[] text = Text.utf8(name, "name");
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.streamByName(client, queue, tag, timeout, position, flags, text),
                completion -> new StreamInfo(completion.result(), 0));
    }

    Operation<Boolean> createTenant(long tenant) {
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.createTenant(client, queue, tag, timeout, position, flags, tenant),
                completion -> completion.first() != 0);
    }

    Operation<Void> deleteTenant(long tenant) {
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.deleteTenant(client, queue, tag, timeout, position, flags, tenant),
                completion -> null);
    }

    Operation<List<Long>> tenants() {
        return copying(
                Native::listTenants,
                completion -> {
                    long[] ids = new long[Native.tenantCount(completion.result())];
                    Native.tenants(completion.result(), ids);
                    return Arrays.stream(ids).boxed().toList();
                });
    }

    // Appending.

    /**
     * Appends and waits. With an embedded database, a platform thread does the work itself, which
     * saves waking two threads; it only waits for the disk.
     */
    AppendResult appendAndWait(StreamId stream, Batch batch, long expectedOffset) {
        if (!connection.local() || Waiting.virtual()) {
            return Waiting.run(append(stream, batch, expectedOffset));
        }
        long[] appended = new long[APPENDED_NUMBERS];
        try {
            Failure.check(
                    Native.appendEventsHere(
                            connection.handle(),
                            call.timeoutMs(),
                            stream.value(),
                            expectedOffset,
                            batch.data,
                            batch.lengths,
                            batch.attributes,
                            appended));
        } finally {
            Reference.reachabilityFence(connection);
        }
        return new AppendResult(appended[0], batch.count(), appended[2], appended[1]);
    }

    /** Checks a caller's offset, which must not be the number that means any offset. */
    static long expected(long offset) {
        if (offset < 0) {
            throw new InvalidArgumentException(
                    "expectedOffset is " + offset + "; it must be 0, for an empty stream, or more");
        }
        return offset;
    }

    Operation<AppendResult> append(StreamId stream, Batch batch, long expectedOffset) {
        long id = stream.value();
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.appendEvents(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                id,
                                expectedOffset,
                                batch.data,
                                batch.lengths,
                                batch.attributes),
                completion -> appended(completion, batch));
    }

    Operation<AppendResult> appendWithKey(
            AppendKey key, StreamId stream, Batch batch, long expectedOffset) {
        long id = stream.value();
        long producer = key.producerId();
        long sequence = key.sequence();
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.appendEventsWithKey(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                id,
                                expectedOffset,
                                batch.data,
                                batch.lengths,
                                batch.attributes,
                                producer,
                                sequence),
                completion -> appended(completion, batch));
    }

    private static AppendResult appended(Completion completion, Batch batch) {
        return new AppendResult(
                completion.first(), batch.count(), completion.third(), completion.second());
    }

    Operation<TransactResult> transact(List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return transact(new PackedTransaction(appends, unchanged), 0, 0);
    }

    Operation<TransactResult> transactWithKey(
            AppendKey key, List<StreamAppend> appends, List<StreamOffset> unchanged) {
        // The library takes zeros for no key, and would append a second time.
        if (key.producerId() == 0) {
            throw new InvalidArgumentException(
                    "key.producerId is 0; a producer's id is at least 1");
        }
        return transact(
                new PackedTransaction(appends, unchanged), key.producerId(), key.sequence());
    }

    private Operation<TransactResult> transact(
            PackedTransaction packed, long producer, long sequence) {
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.transact(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                packed.parts,
                                packed.appendCount,
                                packed.unchangedCount,
                                packed.batch.data,
                                packed.batch.lengths,
                                packed.batch.attributes,
                                producer,
                                sequence),
                packed::result);
    }

    Operation<Long> openProducer() {
        return copying(Native::openProducer, Completion::first);
    }

    // Reading.

    Operation<Page> read(StreamId stream, long fromOffset, long maxEvents, long maxBytes) {
        long id = stream.value();
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.readPage(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                id,
                                fromOffset,
                                maxEvents,
                                maxBytes),
                completion -> Page.copy(completion.result()));
    }

    Operation<Page> read(
            StreamId stream, long fromOffset, long maxEvents, long maxBytes, EventFilter filter) {
        long id = stream.value();
        byte[] text = filter.text();
        int[] shape = filter.shape();
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.readFiltered(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                text,
                                shape,
                                id,
                                fromOffset,
                                maxEvents,
                                maxBytes),
                completion -> Page.copy(completion.result()));
    }

    /** Creates a reader, without sending a request yet. */
    PageSource reader(StreamId stream, long fromOffset, long pageEvents) {
        return reader(
                client ->
                        Native.readerNew(
                                client,
                                call.timeoutMs(),
                                call.minPosition(),
                                call.flags(),
                                stream.value(),
                                fromOffset,
                                pageEvents));
    }

    PageSource reader(StreamId stream, long fromOffset, long pageEvents, EventFilter filter) {
        return reader(
                client ->
                        Native.readerNewFiltered(
                                client,
                                call.timeoutMs(),
                                call.minPosition(),
                                call.flags(),
                                filter.text(),
                                filter.shape(),
                                stream.value(),
                                fromOffset,
                                pageEvents));
    }

    private PageSource reader(LongUnaryOperator create) {
        try {
            return new PageSource(
                    connection,
                    // No warning: Java streams are rarely closed, and this one uses few resources.
                    null,
                    Failure.check(create.applyAsLong(connection.handle())),
                    // The deadline that the reader was created with applies to its pages.
                    (source, queue, tag, timeoutMs) -> Native.readerNext(source, queue, tag),
                    Native::readerClose);
        } finally {
            Reference.reachabilityFence(connection);
        }
    }

    // Subscriptions, followers and named readers. The caller says what is made of each source.

    private <T> Operation<T> live(String name, Function<LiveSource, T> made, Request request) {
        return adopting(
                request,
                completion ->
                        made.apply(new LiveSource(connection, call, name, completion.result())));
    }

    <T> Operation<T> subscribe(StreamId stream, long fromOffset, Function<LiveSource, T> made) {
        long id = stream.value();
        return live(
                "Subscription",
                made,
                (client, queue, tag, timeout, position, flags) ->
                        Native.subscribe(
                                client, queue, tag, timeout, position, flags, id, fromOffset));
    }

    <T> Operation<T> subscribe(
            StreamId stream, long fromOffset, EventFilter filter, Function<LiveSource, T> made) {
        long id = stream.value();
        byte[] text = filter.text();
        int[] shape = filter.shape();
        return live(
                "Subscription",
                made,
                (client, queue, tag, timeout, position, flags) ->
                        Native.subscribeFiltered(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                text,
                                shape,
                                id,
                                fromOffset));
    }

    <T> Operation<T> follow(EventFilter filter, Place from, Function<LiveSource, T> made) {
        long id = from.streamId().value();
        byte[] text = filter.text();
        int[] shape = filter.shape();
        return live(
                "Subscription",
                made,
                (client, queue, tag, timeout, position, flags) ->
                        Native.follow(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                text,
                                shape,
                                from.position(),
                                id,
                                from.offset()));
    }

    <T> Operation<T> namedReader(
            String name, EventFilter filter, Place from, Function<LiveSource, T> made) {
        if (from.streamId().value() != 0 || from.offset() != 0) {
            throw new InvalidArgumentException(
                    "from is within a position, but a new reader begins before one; use"
                            + " Place.before");
        }
        byte[] utf8 = Text.utf8(name, "name");
        byte[] text = filter.text();
        int[] shape = filter.shape();
        return live(
                "NamedReader",
                made,
                (client, queue, tag, timeout, position, flags) ->
                        Native.namedReaderOpen(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                text,
                                shape,
                                utf8,
                                from.position()));
    }

    Operation<List<ReaderInfo>> namedReaders() {
        return copying(
                Native::listReaders,
                completion ->
                        IntStream.range(0, Native.namedReaderCount(completion.result()))
                                .mapToObj(i -> ReaderInfo.copy(completion.result(), i))
                                .toList());
    }

    Operation<Void> deleteReader(String name) {
        byte[] text = Text.utf8(name, "name");
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.deleteReader(client, queue, tag, timeout, position, flags, text),
                completion -> null);
    }

    // Queries.

    Operation<QueryResult<Row>> query(String sql, List<?> params, At at) {
        return query(sql, params, at, QueryResult::rows);
    }

    <R extends Record> Operation<QueryResult<R>> query(
            String sql, List<?> params, Class<R> type, At at) {
        return query(sql, params, at, cells -> QueryResult.records(cells, type));
    }

    private <T> Operation<QueryResult<T>> query(
            String sql, List<?> params, At at, Function<Cells, QueryResult<T>> rows) {
        byte[] text = Text.utf8(sql, "sql");
        Params packed = Params.of(params);
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.query(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                text,
                                packed.types,
                                packed.values,
                                packed.heap(),
                                at.kind(),
                                at.number()),
                completion -> rows.apply(new Cells(completion.result())));
    }

    <T> Operation<RowCursor<T>> queryCursor(
            String sql, List<?> params, At at, Function<Cells, QueryResult<T>> rows) {
        byte[] text = Text.utf8(sql, "sql");
        Params packed = Params.of(params);
        return adopting(
                (client, queue, tag, timeout, position, flags) ->
                        Native.queryCursor(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                text,
                                packed.types,
                                packed.values,
                                packed.heap(),
                                at.kind(),
                                at.number()),
                completion -> new RowCursor<>(connection, completion.result(), rows));
    }

    // Verification.

    Operation<Verification> verify(StreamId stream) {
        long id = stream.value();
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.verify(client, queue, tag, timeout, position, flags, id),
                completion -> new Verification(completion.result()));
    }

    Operation<Verification> verifyLocally(StreamId stream) {
        long id = stream.value();
        return copying(
                (client, queue, tag, timeout, position, flags) ->
                        Native.verifyLocally(client, queue, tag, timeout, position, flags, id),
                completion -> new Verification(completion.result()));
    }
}

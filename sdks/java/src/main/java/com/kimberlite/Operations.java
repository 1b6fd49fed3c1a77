package com.kimberlite;

import java.lang.ref.Reference;
import java.util.List;
import java.util.function.Function;

/** The operations of both clients, each with its arguments, ready to be run or started. */
final class Operations {
    private static final int APPENDED_NUMBERS = 4;

    private final Connection connection;
    private final CallOptions call;

    // The arguments that every native method of a client takes.
    private final long client;
    private final long timeout;
    private final long position;
    private final int flags;

    Operations(Connection connection, CallOptions call) {
        this.connection = connection;
        this.call = call;
        client = connection.handle();
        timeout = call.timeoutMs();
        position = call.minPosition();
        flags = call.flags();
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

    // Streams.

    Operation<StreamId> createStream(String name, int dataClass) {
        return createStream(name, dataClass, 0);
    }

    Operation<StreamId> createStream(String name, int dataClass, int createFlags) {
        byte[] text = Text.utf8(name, "name");
        return new Request<>(connection, "create_stream") {
            @Override
            public long start(long queue, long tag) {
                return Native.createStream(
                        client, queue, tag, timeout, position, flags, text, dataClass, createFlags);
            }

            @Override
            public StreamId decode(Completion completion) {
                return new StreamId(completion.first());
            }
        };
    }

    Operation<StreamInfo> stream(StreamId stream) {
        long id = stream.value();
        return new Request<>(connection, "stream_info", id) {
            @Override
            public long start(long queue, long tag) {
                return Native.streamInfo(client, queue, tag, timeout, position, flags, id);
            }

            @Override
            public StreamInfo decode(Completion completion) {
                return new StreamInfo(completion.result());
            }
        };
    }

    Operation<StreamInfo> stream(String name) {
        byte[] text = Text.utf8(name, "name");
        return new Request<>(connection, "stream_info") {
            @Override
            public long start(long queue, long tag) {
                return Native.streamByName(client, queue, tag, timeout, position, flags, text);
            }

            @Override
            public StreamInfo decode(Completion completion) {
                return new StreamInfo(completion.result());
            }
        };
    }

    // Appending.

    /**
     * With an embedded database, a platform thread appends by itself, which saves waking two
     * threads; it only waits for the disk.
     */
    private boolean appendsHere() {
        return connection.local()
                && connection.tracing() == null
                && !Thread.currentThread().isVirtual();
    }

    AppendResult appendAndWait(StreamArgument stream, Batch batch, AppendOptions options) {
        if (!appendsHere()) {
            return Waiting.run(append(stream, batch, options));
        }
        long[] appended = new long[APPENDED_NUMBERS];
        try {
            Failure.check(
                    Native.appendHere(
                            client,
                            timeout,
                            stream.id,
                            stream.name,
                            batch.data,
                            batch.lengths,
                            batch.attributes,
                            options.numbers(),
                            options.subjects(),
                            appended));
        } finally {
            batch.release();
            Reference.reachabilityFence(connection);
        }
        options.report(appended[3]);
        return new AppendResult(appended[0], batch.count(), appended[2], appended[1]);
    }

    Operation<AppendResult> append(StreamArgument stream, Batch batch, AppendOptions options) {
        long id = stream.id;
        return new Request<>(connection, "append", id, batch, options) {
            @Override
            public long start(long queue, long tag) {
                long submitted =
                        Native.append(
                                client,
                                queue,
                                tag,
                                timeout,
                                position,
                                flags,
                                id,
                                stream.name,
                                batch.data,
                                batch.lengths,
                                batch.attributes,
                                sent.numbers(),
                                sent.subjects());
                batch.release();
                return submitted;
            }

            @Override
            public AppendResult decode(Completion completion) {
                options.report(completion.result());
                return new AppendResult(
                        completion.first(), batch.count(), completion.third(), completion.second());
            }
        };
    }

    Operation<TransactResult> transact(
            List<StreamAppend> appends, List<StreamOffset> unchanged, AppendOptions options) {
        PackedTransaction packed = new PackedTransaction(appends, unchanged);
        Batch batch = packed.batch;
        return new Request<>(connection, "transact", 0, batch, packed.named(options)) {
            @Override
            public long start(long queue, long tag) {
                long submitted =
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
                                batch.data,
                                batch.lengths,
                                batch.attributes,
                                sent.numbers(),
                                sent.subjects());
                batch.release();
                return submitted;
            }

            @Override
            public TransactResult decode(Completion completion) {
                return packed.result(completion, options);
            }
        };
    }

    /** Loads a page for a command or, with events, appends them. It updates the numbers. */
    List<Event> commandStep(Command command, Batch batch) {
        boolean reads = batch.count() == 0;
        String name = reads ? "read" : "append";
        Operation<List<Event>> step =
                new Request<>(connection, name, command.stream(), batch, AppendOptions.DEFAULT) {
                    @Override
                    public long start(long queue, long tag) {
                        byte[] text = command.prepareStep(batch.attributes, traceparent);
                        long submitted =
                                Native.commandStep(
                                        client,
                                        queue,
                                        tag,
                                        timeout,
                                        position,
                                        flags,
                                        command.numbers,
                                        text,
                                        batch.data,
                                        batch.lengths);
                        batch.release();
                        return submitted;
                    }

                    @Override
                    public List<Event> decode(Completion completion) {
                        Native.commandNumbers(completion.first(), command.numbers);
                        return reads ? Page.copy(completion.result()) : List.of();
                    }
                };
        if (reads || !appendsHere()) {
            return Waiting.run(step);
        }
        step.submit(0, 0);
        return List.of();
    }

    // Reading.

    Operation<Page> read(StreamArgument stream, ReadOptions options) {
        long id = stream.id;
        PackedFilter filter = options.filter();
        return new Request<>(connection, "read", id) {
            @Override
            public long start(long queue, long tag) {
                long[] numbers = options.numbers(Abi.READ_EVENTS);
                return Native.read(
                        client,
                        queue,
                        tag,
                        timeout,
                        position,
                        flags,
                        id,
                        stream.name,
                        numbers,
                        filter.text,
                        filter.shape);
            }

            @Override
            public Page decode(Completion completion) {
                return Page.of(completion.result(), options.zeroCopy());
            }

            @Override
            public boolean adopts() {
                return options.zeroCopy();
            }
        };
    }

    /** Creates a reader, without sending a request yet. */
    PageSource reader(StreamArgument stream, ReadOptions options) {
        long[] numbers = options.numbers(Abi.PAGE_EVENTS);
        PackedFilter filter = options.filter();
        long reader =
                Native.readerOpen(
                        client,
                        timeout,
                        position,
                        flags,
                        stream.id,
                        stream.name,
                        numbers,
                        filter.text,
                        filter.shape);
        return new PageSource(connection, stream.id, Failure.check(reader), options.zeroCopy());
    }

    // Subscriptions and named readers. The caller wraps each source in a public class.

    <T> Operation<T> subscribe(
            StreamArgument stream, SubscribeOptions options, Function<LiveSource, T> wrap) {
        return open("subscribe", stream, options.numbers(0, stream.id), null, options, wrap);
    }

    <T> Operation<T> follow(SubscribeOptions options, Function<LiveSource, T> wrap) {
        return open(
                "follow",
                StreamArgument.NONE,
                options.numbers(Abi.SUBSCRIBE_ALL_STREAMS, 0),
                null,
                options,
                wrap);
    }

    <T> Operation<T> namedReader(
            String name, SubscribeOptions options, Function<LiveSource, T> wrap) {
        byte[] text = Text.utf8(name, "name");
        return open(
                "open_reader",
                StreamArgument.NONE,
                options.numbers(Abi.SUBSCRIBE_ALL_STREAMS, 0),
                text,
                options,
                wrap);
    }

    private <T> Operation<T> open(
            String operation,
            StreamArgument stream,
            long[] numbers,
            byte[] name,
            SubscribeOptions options,
            Function<LiveSource, T> wrap) {
        PackedFilter filter = options.filter();
        String kind = name == null ? "Subscription" : "NamedReader";
        return new Request<>(connection, operation, stream.id) {
            @Override
            public long start(long queue, long tag) {
                return Native.subscribe(
                        client,
                        queue,
                        tag,
                        timeout,
                        position,
                        flags,
                        numbers,
                        filter.text,
                        filter.shape,
                        name,
                        stream.name);
            }

            @Override
            public T decode(Completion completion) {
                return wrap.apply(
                        new LiveSource(
                                connection, call, kind, completion.result(), options.onState()));
            }

            @Override
            public boolean adopts() {
                return true;
            }
        };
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
        return new Request<>(connection, "query", sql) {
            @Override
            public long start(long queue, long tag) {
                return Native.query(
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
                        at.number());
            }

            @Override
            public QueryResult<T> decode(Completion completion) {
                return rows.apply(new Cells(completion.result()));
            }
        };
    }

    <T> Operation<RowCursor<T>> queryCursor(
            String sql, List<?> params, At at, Function<Cells, QueryResult<T>> rows) {
        byte[] text = Text.utf8(sql, "sql");
        Params packed = Params.of(params);
        return new Request<>(connection, "query", sql) {
            @Override
            public long start(long queue, long tag) {
                return Native.queryCursor(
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
                        at.number());
            }

            @Override
            public RowCursor<T> decode(Completion completion) {
                return new RowCursor<>(connection, completion.result(), rows);
            }

            @Override
            public boolean adopts() {
                return true;
            }
        };
    }
}

package com.kimberlite;

import java.util.Objects;
import java.util.function.Consumer;

/** An operation that has a span if its client is instrumented. */
abstract class Request<T> implements Operation<T> {
    private final Tracing tracing;
    private final String operation;
    private final long stream;
    private String sql;
    private int events;

    /** The options that a write sends, which include its span's context. */
    AppendOptions sent;

    /** That context; null if there is none. */
    String traceparent;

    /** Ends the span. It is volatile because another thread may receive the completion. */
    private volatile Consumer<KimberliteException> end;

    Request(Connection connection, String operation) {
        this(connection, operation, 0);
    }

    Request(Connection connection, String operation, long stream) {
        this.tracing = connection.tracing();
        this.operation = operation;
        this.stream = stream;
    }

    Request(Connection connection, String operation, String sql) {
        this(connection, operation);
        this.sql = sql;
    }

    Request(
            Connection connection,
            String operation,
            long stream,
            Batch batch,
            AppendOptions options) {
        this(connection, operation, stream);
        this.events = batch.count();
        this.sent = Objects.requireNonNull(options, "options");
    }

    @Override
    public long submit(long queue, long tag) {
        if (tracing == null) {
            return Operation.super.submit(queue, tag);
        }
        Tracing.Started span = tracing.start(operation, stream, sql, events);
        end = span.end();
        traceparent = span.traceparent();
        if (traceparent != null && !sent.hasTraceparent()) {
            sent = sent.withTraceparent(traceparent);
        }
        try {
            return Operation.super.submit(queue, tag);
        } catch (KimberliteException e) {
            end.accept(e);
            throw e;
        }
    }

    @Override
    public T finish(Completion completion) {
        if (tracing != null) {
            if (completion.error() != 0) {
                throw fail(completion);
            }
            // Decoding can run the program's code, which is not part of the call.
            end.accept(null);
        }
        return Operation.super.finish(completion);
    }

    @Override
    public void abandon(Completion completion) {
        if (tracing != null) {
            if (completion.error() != 0) {
                var _ = fail(completion);
                return;
            }
            end.accept(null);
        }
        Operation.super.abandon(completion);
    }

    private KimberliteException fail(Completion completion) {
        failed();
        KimberliteException error = Failure.take(completion.detail());
        end.accept(error);
        return error;
    }
}

package com.kimberlite;

import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/** One execution of a statement, which any thread may cancel at any stage. */
final class JdbcQuery implements Iterator<Row> {
    private final String sql;
    private final List<?> params;
    private final At at;

    // Each side writes its own field before it reads the other's, so no cancellation is lost.
    private volatile boolean cancelled;
    private volatile CompletableFuture<?> pending;
    private volatile RowCursor<Row> cursor;

    private Iterator<Row> rows;

    JdbcQuery(String sql, List<?> params, At at) {
        this.sql = sql;
        this.params = params;
        this.at = at;
    }

    /** Returns the result's columns without reading events. */
    List<JdbcColumns.Entry> describe(KimberliteClient client) {
        return await(client.operations().query("DESCRIBE " + sql, params, at)).stream()
                .map(row -> JdbcColumns.Entry.of(row.getString(0), row.getString(1)))
                .toList();
    }

    /** Starts the query and returns its columns. */
    List<JdbcColumns.Entry> start(KimberliteClient client) {
        List<JdbcColumns.Entry> described;
        try {
            // The types come first, because unread rows occupy one of the database's threads.
            described = describe(client);
        } catch (QuerySyntaxException e) {
            // EXPLAIN cannot be described, and the query reports its own errors at the right byte.
            described = List.of();
        }
        cursor = await(client.operations().queryCursor(sql, params, at, QueryResult::rows));
        checkCancelled();
        rows = cursor.iterator();
        List<JdbcColumns.Entry> columns = new ArrayList<>();
        for (Column column : cursor.columns()) {
            JdbcColumns.Entry like =
                    described.size() == cursor.columns().size()
                            ? described.get(columns.size())
                            : JdbcColumns.Entry.of(column.name(), column.declaredType());
            columns.add(
                    new JdbcColumns.Entry(
                            column.name(), like.type(), like.precision(), like.scale()));
        }
        return columns;
    }

    long position() {
        return cursor.position();
    }

    private <T> T await(Operation<T> operation) {
        CompletableFuture<T> call = Call.start(operation, Executors.common());
        pending = call;
        while (true) {
            if (cancelled) {
                call.cancel(true);
            }
            try {
                return call.get();
            } catch (InterruptedException e) {
                // The call may just have succeeded, and then its cursor must still be closed.
                cancelled = true;
                Thread.currentThread().interrupt();
            } catch (CancellationException e) {
                throw cancellation();
            } catch (ExecutionException e) {
                throw e.getCause() instanceof KimberliteException cause
                        ? cause
                        : new IllegalStateException(e.getCause());
            }
        }
    }

    @Override
    public boolean hasNext() {
        try {
            return rows.hasNext();
        } catch (KimberliteException e) {
            checkCancelled();
            // Later calls fail too, so that a partial result never appears complete.
            cursor.close();
            throw e;
        }
    }

    @Override
    public Row next() {
        try {
            return rows.next();
        } catch (ClosedException e) {
            throw cancellation();
        }
    }

    void cancel() {
        cancelled = true;
        if (pending != null) {
            pending.cancel(true);
        }
        if (cursor != null) {
            cursor.close();
        }
    }

    private void checkCancelled() {
        if (cancelled) {
            cursor.close();
            throw cancellation();
        }
    }

    private static CallCancelledException cancellation() {
        return new CallCancelledException("the statement was cancelled, closed or interrupted");
    }
}

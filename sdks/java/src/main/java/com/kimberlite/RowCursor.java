package com.kimberlite;

import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.function.Function;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/**
 * The rows of a query, read in batches, so that a result of any size needs little memory.
 *
 * <p>Only one thread at a time may read rows; any thread may close it.
 *
 * @param <T> the type of a row
 */
public final class RowCursor<T> implements Iterable<T>, AutoCloseable {
    private final Connection connection;
    private final Handle handle;
    private final Function<Cells, QueryResult<T>> rows;
    private final Cells schema;

    private QueryResult<T> batch;
    private int taken;

    /** The next batch, which is kept until its conversion succeeds, so that no row is skipped. */
    private Cells unconverted;

    RowCursor(Connection connection, long cursor, Function<Cells, QueryResult<T>> rows) {
        this.connection = connection;
        this.rows = rows;
        long result = Failure.check(Native.cursorSchema(cursor));
        try {
            schema = new Cells(result);
        } finally {
            Native.discard(Abi.COMPLETION_QUERY, result, 0);
        }
        // Checks that the record matches the columns before reading the first row.
        this.batch = rows.apply(schema);
        this.handle = new Handle(this, "RowCursor", cursor, Handle.Kind.CURSOR);
    }

    /**
     * The columns of the result.
     *
     * @return the columns in order
     */
    public List<Column> columns() {
        return schema.columns();
    }

    /**
     * The position that the rows reflect.
     *
     * @return the position
     */
    public long position() {
        return schema.position();
    }

    /** Reads the next batch of rows; null after the last. */
    private Operation<Cells> nextBatch() {
        return new Operation<>() {
            @Override
            public long start(long queue, long tag) {
                return Native.cursorNext(handle.value(), queue, tag);
            }

            @Override
            public Cells decode(Completion completion) {
                return completion.result() == 0 ? null : new Cells(completion.result());
            }
        };
    }

    /**
     * The rows that have not been read yet.
     *
     * @return an iterator, which continues where the previous one stopped
     */
    @Override
    public Iterator<T> iterator() {
        return new Iterator<>() {
            @Override
            public boolean hasNext() {
                return fetch();
            }

            @Override
            public T next() {
                if (!fetch()) {
                    throw new NoSuchElementException("there are no more rows");
                }
                return batch.get(taken++);
            }
        };
    }

    private boolean fetch() {
        if (handle.closed()) {
            throw new ClosedException("the cursor is closed");
        }
        connection.checkOpen();
        Waiting.checkInterrupt();
        while (taken >= batch.size()) {
            if (unconverted == null) {
                unconverted = Waiting.run(nextBatch());
            }
            if (unconverted == null) {
                return false;
            }
            batch = rows.apply(unconverted);
            unconverted = null;
            taken = 0;
        }
        return true;
    }

    /**
     * The rows that have not been read yet.
     *
     * @return a stream; closing it closes the cursor
     */
    public Stream<T> stream() {
        return StreamSupport.stream(spliterator(), false).onClose(this::close);
    }

    /** Stops the query. Closing it again does nothing. */
    @Override
    public void close() {
        handle.close();
    }
}

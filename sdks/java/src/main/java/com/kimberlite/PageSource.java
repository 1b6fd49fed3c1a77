package com.kimberlite;

import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.LongConsumer;
import java.util.function.LongFunction;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** A source of pages: a reader that goes to the current end of a stream, or a subscription. */
sealed class PageSource permits LiveSource {
    /** A native method that submits a wait for the next page. */
    @FunctionalInterface
    interface Next {
        long submit(long source, long queue, long tag, long timeoutMs);
    }

    // Keeps the connection open as long as this object is in use.
    @SuppressWarnings("UnusedVariable")
    private final Connection connection;

    private final Handle handle;
    private final Next next;

    /**
     * Takes ownership of a handle.
     *
     * @param name as for {@link Handle}
     */
    PageSource(Connection connection, String name, long source, Next next, LongConsumer close) {
        this.connection = connection;
        this.handle = new Handle(this, name, source, close);
        this.next = next;
    }

    /** Reads the next page; empty at the end, or if none arrives in time. */
    Operation<Optional<Page>> next(long timeoutMs) {
        return next(timeoutMs, Optional.empty(), page -> Optional.of(received(Page.copy(page))));
    }

    /** Sees each copied page before its caller does. */
    Page received(Page page) {
        return page;
    }

    /** All pages of a reader, which is closed at their end. */
    Stream<Page> pages() {
        Iterator<Page> pages =
                new Iterator<>() {
                    private Optional<Page> next;

                    @Override
                    public boolean hasNext() {
                        if (next == null) {
                            next = Waiting.run(PageSource.this.next(0));
                            if (next.isEmpty()) {
                                close();
                            }
                        }
                        return next.isPresent();
                    }

                    @Override
                    public Page next() {
                        if (!hasNext()) {
                            throw new NoSuchElementException("the stream is at its end");
                        }
                        Page page = next.get();
                        next = null;
                        return page;
                    }
                };
        Iterable<Page> iterable = () -> pages;
        return StreamSupport.stream(iterable.spliterator(), false).onClose(this::close);
    }

    /** Lends all pages of a reader to an action, and closes it. */
    void forEachPage(Consumer<? super Page> action) {
        try {
            boolean more = true;
            while (more) {
                more = Waiting.run(lend(action));
            }
        } finally {
            close();
        }
    }

    /** Lends the next page to an action; returns false at the end. */
    private Operation<Boolean> lend(Consumer<? super Page> action) {
        return next(
                0,
                false,
                page -> {
                    Loan.page(page, action);
                    return true;
                });
    }

    /** Converts the library's next page, which is freed afterwards. */
    private <T> Operation<T> next(long timeoutMs, T none, LongFunction<T> made) {
        return Operation.copying(
                this,
                (queue, tag) -> next.submit(handle.value(), queue, tag, timeoutMs),
                completion -> completion.result() == 0 ? none : made.apply(completion.result()));
    }

    final long handle() {
        return handle.value();
    }

    boolean closed() {
        return handle.closed();
    }

    void close() {
        handle.close();
    }
}

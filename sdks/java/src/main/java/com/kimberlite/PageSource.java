package com.kimberlite;

import java.util.Spliterator;
import java.util.Spliterators;
import java.util.function.Consumer;
import java.util.function.LongConsumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** Reads a stream page by page, up to its current end. It is for one thread at a time. */
final class PageSource implements EventSource {
    private final Connection connection;
    private final long streamId;
    private final Handle handle;
    private final boolean zeroCopy;

    /** The page with the next event; null if it has not been read yet. */
    private Page page;

    private int taken;
    private boolean ended;

    /** Takes ownership of a reader. */
    PageSource(Connection connection, long streamId, long reader, boolean zeroCopy) {
        this.connection = connection;
        this.streamId = streamId;
        // No warning: Java streams are rarely closed, and this one uses few resources.
        this.handle = new Handle(this, null, reader, Handle.Kind.READER);
        this.zeroCopy = zeroCopy;
    }

    @Override
    public Event poll() {
        // After a close, the library reports the error.
        if (page == null || handle.closed() || connection.closed()) {
            return null;
        }
        Event event = page.get(taken++);
        if (taken == page.size()) {
            page = null;
        }
        return event;
    }

    private Page pollPage() {
        Page next = page;
        page = null;
        return next;
    }

    @Override
    public boolean ended() {
        return ended;
    }

    @Override
    public Operation<Void> await() {
        return next(
                zeroCopy,
                address -> {
                    page = Page.of(address, zeroCopy);
                    taken = 0;
                });
    }

    /** Passes the library's next page to a receiver, or closes the reader at the end. */
    private Operation<Void> next(boolean adopts, LongConsumer receiver) {
        return new Request<>(connection, "read", streamId) {
            @Override
            public long start(long queue, long tag) {
                connection.checkOpen();
                return Native.readerNext(handle.value(), queue, tag);
            }

            @Override
            public Void decode(Completion completion) {
                if (completion.result() == 0) {
                    ended = true;
                    close();
                } else {
                    receiver.accept(completion.result());
                }
                return null;
            }

            @Override
            public boolean adopts() {
                return adopts;
            }
        };
    }

    Stream<Event> events() {
        return stream(this::poll);
    }

    Stream<Page> pages() {
        return stream(this::pollPage);
    }

    private <T> Stream<T> stream(Supplier<T> poll) {
        Spliterator<T> items =
                new Spliterators.AbstractSpliterator<>(Long.MAX_VALUE, Spliterator.ORDERED) {
                    @Override
                    public boolean tryAdvance(Consumer<? super T> action) {
                        while (!ended) {
                            Waiting.checkInterrupt();
                            T item = poll.get();
                            if (item != null) {
                                action.accept(item);
                                return true;
                            }
                            Waiting.run(await());
                        }
                        return false;
                    }
                };
        return StreamSupport.stream(items, false).onClose(this::close);
    }

    /** Lends all pages to an action, and closes the reader. */
    void forEachPage(Consumer<? super Page> action) {
        try (this) {
            if (zeroCopy) {
                pages().forEach(action);
            }
            while (!ended) {
                Waiting.checkInterrupt();
                Waiting.run(next(false, address -> Loan.page(address, action)));
            }
        }
    }

    @Override
    public void close() {
        handle.close();
    }
}

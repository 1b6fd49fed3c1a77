package com.kimberlite;

import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A subscription of the library and its one buffer, which all consumers share under this object's
 * lock. An event leaves the buffer only when it is returned, and waiting consumes nothing, so a
 * wait can be cancelled at any time. docs/SDK.md has the contract.
 */
final class LiveSource {
    private static final int PLACE_NUMBERS = 3;
    private static final int DELIVERY_NUMBERS = 4;

    private final Connection connection;
    private final CallOptions call;
    private final Handle handle;
    private final Consumer<? super SubscriptionState> onState;

    /** The buffer; null if it is empty. */
    private Page page;

    private int taken;
    private SubscriptionState stateAfterPage;
    private SubscriptionState state = SubscriptionState.CATCHING_UP;

    /** For how long after {@link #polledAtNs} the buffer may be used without checking the lease. */
    private long validMs;

    private long polledAtNs;

    /** The last known place of an empty buffer, because a closed handle reports none. */
    private Place known = Place.START;

    private Thread closedBy;

    /**
     * Takes ownership of a handle.
     *
     * @param name as for {@link Handle}
     */
    LiveSource(
            Connection connection,
            CallOptions call,
            String name,
            long subscription,
            Consumer<? super SubscriptionState> onState) {
        this.connection = connection;
        this.call = call;
        this.onState = onState;
        handle = new Handle(this, name, subscription, Handle.Kind.SUBSCRIPTION);
        known = place();
    }

    long handle() {
        return handle.value();
    }

    Executor executor() {
        return connection.executor();
    }

    Receiver receiver() {
        return new Receiver();
    }

    /** One consumer, which has its own ticket to wait with. */
    final class Receiver implements EventSource {
        private long ticket;

        /** Whether the last poll reported a state, after which the library may have more. */
        private boolean notified;

        /** Whether a bounded subscription has delivered everything. */
        private boolean finished;

        /**
         * Applies a function to the buffer if it has a deliverable event; otherwise returns null.
         */
        private <T> T poll(Function<LiveSource, T> take) {
            SubscriptionState changed;
            synchronized (LiveSource.this) {
                notified = false;
                if (handle.closed()) {
                    return null;
                }
                connection.checkOpen();
                int action = page != null && leaseValid() ? Abi.DELIVERY_RESUME : refill(this);
                if (action != Abi.DELIVERY_STATE) {
                    return action == Abi.DELIVERY_WAIT ? null : take.apply(LiveSource.this);
                }
                changed = state;
            }
            notified = true;
            onState.accept(changed);
            return null;
        }

        @Override
        public Event poll() {
            return poll(LiveSource::takeEvent);
        }

        /** Like {@link #poll(Function)}, but waits. Returns null after the timeout or a close. */
        <T> T next(Function<LiveSource, T> take, long timeoutMs) {
            boolean timed = timeoutMs != Abi.FOREVER;
            long startNs = timed ? System.nanoTime() : 0;
            while (!ended()) {
                Waiting.checkInterrupt();
                T value = poll(take);
                if (value != null) {
                    return value;
                }
                if (!notified && !finished) {
                    long leftMs = timed ? timeoutMs - elapsedMs(startNs) : timeoutMs;
                    if (timed && leftMs <= 0) {
                        break;
                    }
                    block(leftMs);
                }
            }
            return null;
        }

        private void block(long timeoutMs) {
            try {
                Waiting.run(await(timeoutMs));
            } catch (ClosedException e) {
                if (!ended()) {
                    throw e;
                }
            }
        }

        @Override
        public boolean ended() {
            return finished || handle.closed();
        }

        @Override
        public Operation<Void> await() {
            return await(notified ? 0 : Abi.FOREVER);
        }

        private Operation<Void> await(long timeoutMs) {
            return (queue, tag) ->
                    Native.subscriptionWait(handle.value(), queue, tag, ticket, timeoutMs);
        }

        @Override
        public void close() {
            LiveSource.this.close();
        }
    }

    private static long elapsedMs(long sinceNs) {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - sinceNs);
    }

    private boolean leaseValid() {
        return validMs == Abi.FOREVER || elapsedMs(polledAtNs) < validMs;
    }

    /** Asks the library what to do next, and returns its action. */
    private int refill(Receiver receiver) {
        long[] delivery = new long[DELIVERY_NUMBERS];
        validMs = 0;
        polledAtNs = System.nanoTime();
        long result =
                Native.subscriptionPoll(
                        handle.value(), page == null ? 0 : Abi.POLL_BUFFERED, delivery);
        if (result < 0) {
            state = SubscriptionState.CLOSED;
        }
        long address = Failure.check(result);
        int action = (int) delivery[0];
        if (action == Abi.DELIVERY_PAGE) {
            page = copy(address);
            page.markDelivered();
            taken = 0;
            stateAfterPage = SubscriptionState.of((int) delivery[1]);
        } else if (action == Abi.DELIVERY_STATE) {
            state = SubscriptionState.of((int) delivery[1]);
        }
        receiver.finished = action == Abi.DELIVERY_WAIT && state == SubscriptionState.CLOSED;
        receiver.ticket = delivery[2];
        validMs = delivery[3];
        return action;
    }

    private Page copy(long address) {
        try {
            return Page.take(address);
        } catch (OutOfMemoryError e) {
            // The page is lost, so later calls must fail instead of continuing after it.
            Native.subscriptionClose(handle.value());
            throw e;
        }
    }

    /** Takes the buffer's next event. The caller holds the lock. */
    Event takeEvent() {
        Event event = page.get(taken++);
        if (taken == page.size()) {
            emptied();
        }
        return event;
    }

    /** Takes the rest of the buffer. The caller holds the lock. */
    Page takePage() {
        Page rest = page.without(taken);
        emptied();
        return rest;
    }

    /**
     * Returns the index of the next event to handle in a worker's last page, or 0 if the page must
     * be discarded. It is always 0 for a batch.
     */
    int nextInPage() {
        connection.checkOpen();
        return (int) Failure.check(Native.subscriptionNextInPage(handle.value()));
    }

    /**
     * Takes the event that {@code hasNext} announced, if another thread has closed the subscription
     * since then. A for loop could not end normally otherwise.
     */
    synchronized Event takeAnnounced() {
        return page == null || Thread.currentThread().equals(closedBy) ? null : takeEvent();
    }

    private void emptied() {
        known = placeOf(page.size() - 1, 1);
        page = null;
        state = stateAfterPage;
    }

    boolean closed() {
        return handle.closed();
    }

    synchronized boolean buffered() {
        return page != null;
    }

    synchronized SubscriptionState state() {
        return handle.closed() || connection.closed() ? SubscriptionState.CLOSED : state;
    }

    synchronized boolean atTransactionEnd() {
        return !buffered() || taken == 0 || page.get(taken - 1).endsTransaction();
    }

    /** The place of an event in the buffer, plus a number of offsets. */
    private Place placeOf(int index, int plus) {
        Event event = page.get(index);
        long offset = event.offset() + plus;
        return event.hasOrigin()
                ? new Place(event.position(), event.streamId(), offset)
                : new Place(0, known.streamId(), offset);
    }

    /** The place after the events that were taken. */
    synchronized Place place() {
        if (buffered()) {
            return taken == 0 ? placeOf(0, 0) : placeOf(taken - 1, 1);
        }
        long[] numbers = new long[PLACE_NUMBERS];
        try {
            Failure.check(Native.subscriptionPlace(handle.value(), numbers));
            known = new Place(numbers[0], new StreamId(numbers[1]), numbers[2]);
            return known;
        } catch (ClosedException e) {
            return known;
        }
    }

    Operation<Void> commit(Place place) {
        long stream = place.streamId().value();
        return new Request<>(connection, "commit_reader") {
            @Override
            public long start(long queue, long tag) {
                return Native.namedReaderCommit(
                        handle.value(),
                        queue,
                        tag,
                        call.timeoutMs(),
                        place.position(),
                        stream,
                        place.offset());
            }

            @Override
            public void failed() {
                // The lease may be lost, so the next event needs a new check.
                synchronized (LiveSource.this) {
                    validMs = 0;
                }
            }
        };
    }

    synchronized void close() {
        closedBy = Thread.currentThread();
        handle.close();
    }
}

package com.kimberlite;

import java.lang.ref.Reference;
import java.util.concurrent.Executor;

/** A subscription of the library: to one stream, to all, or as a named reader. */
final class LiveSource extends PageSource {
    private static final int PLACE_NUMBERS = 3;

    private final Connection connection;
    private final CallOptions call;

    /** The last place that is known here, because a closed handle gives none. */
    private volatile Place known = Place.START;

    /**
     * Takes ownership of a handle.
     *
     * @param name as for {@link Handle}
     */
    LiveSource(Connection connection, CallOptions call, String name, long subscription) {
        super(connection, name, subscription, Native::subscriptionNext, Native::subscriptionClose);
        this.connection = connection;
        this.call = call;
        known = place();
    }

    Executor executor() {
        return connection.executor();
    }

    @Override
    Page received(Page page) {
        if (!page.isEmpty()) {
            known = placeOf(page.get(page.size() - 1), 1);
        }
        return page;
    }

    /** The place at an event of this subscription, or some offsets behind it. */
    Place placeOf(Event event, int behind) {
        long offset = event.offset() + behind;
        return event.hasOrigin()
                ? new Place(event.position(), event.streamId(), offset)
                : new Place(0, known.streamId(), offset);
    }

    /** The place after the last page that was taken. */
    Place place() {
        long[] numbers = new long[PLACE_NUMBERS];
        try {
            Failure.check(Native.subscriptionPlace(handle(), numbers));
            known = new Place(numbers[0], new StreamId(numbers[1]), numbers[2]);
            return known;
        } catch (ClosedException e) {
            return known;
        } finally {
            Reference.reachabilityFence(this);
        }
    }

    Operation<Void> commit(Place place) {
        long stream = place.streamId().value();
        return Operation.copying(
                this,
                (queue, tag) ->
                        Native.namedReaderCommit(
                                handle(),
                                queue,
                                tag,
                                call.timeoutMs(),
                                place.position(),
                                stream,
                                place.offset()),
                completion -> null);
    }
}

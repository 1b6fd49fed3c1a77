package com.kimberlite;

import java.time.Instant;

/**
 * The immutable options of a read.
 *
 * <pre>{@code
 * Page newest = client.read(visits, ReadOptions.DEFAULT.withBackwards(true).withMaxEvents(10));
 * }</pre>
 */
public final class ReadOptions extends GeneratedReadOptions {
    /** Reads forwards from the start of the stream, without a filter. */
    public static final ReadOptions DEFAULT =
            new ReadOptions(0, UNSET, null, 0, PackedFilter.NONE, false);

    private final long fromOffset;
    private final Long maxEvents;
    private final long maxBytes;
    private final PackedFilter filter;
    private final boolean zeroCopy;

    private ReadOptions(
            long fromOffset,
            long[] packed,
            Long maxEvents,
            long maxBytes,
            PackedFilter filter,
            boolean zeroCopy) {
        super(packed);
        this.fromOffset = fromOffset;
        this.maxEvents = maxEvents;
        this.maxBytes = maxBytes;
        this.filter = filter;
        this.zeroCopy = zeroCopy;
    }

    /**
     * Sets where a forward read starts. Default: 0.
     *
     * @param fromOffset the offset of the first event, such as a {@link Page#resumeOffset}
     * @return a copy with this option
     */
    public ReadOptions withFromOffset(long fromOffset) {
        return new ReadOptions(fromOffset, packed, maxEvents, maxBytes, filter, zeroCopy);
    }

    /**
     * Omits the events that were committed after a time. Removed events stay removed.
     *
     * @param time the time, instead of a position
     * @return a copy with this option
     */
    public ReadOptions withAsOf(Instant time) {
        long ns = Times.ns(time);
        // The number is unsigned, so it looks negative for a time in the far future.
        return withAsOfTimeNs(ns < 0 ? Long.MAX_VALUE : ns);
    }

    @Override
    ReadOptions withPacked(long[] changed) {
        return new ReadOptions(fromOffset, changed, maxEvents, maxBytes, filter, zeroCopy);
    }

    /**
     * Limits the number of events per page. Default: 1,000 for {@code read}, and 10,000 for the
     * methods that iterate over all pages.
     *
     * @param maxEvents at least 1
     * @return a copy with this option
     */
    public ReadOptions withMaxEvents(long maxEvents) {
        return new ReadOptions(fromOffset, packed, maxEvents, maxBytes, filter, zeroCopy);
    }

    /**
     * Limits the approximate size of a page. A page has at least one event, even if that is larger.
     *
     * @param maxBytes the size of the data; 0 for 16 MiB
     * @return a copy with this option
     */
    public ReadOptions withMaxBytes(long maxBytes) {
        return new ReadOptions(fromOffset, packed, maxEvents, maxBytes, filter, zeroCopy);
    }

    /**
     * Reads only matching events. They {@linkplain Event#hasOrigin have origins}, and their offsets
     * have gaps.
     *
     * @param filter the types and subjects to match
     * @return a copy with this option
     */
    public ReadOptions withFilter(EventFilter filter) {
        return new ReadOptions(
                fromOffset, packed, maxEvents, maxBytes, PackedFilter.of(filter), zeroCopy);
    }

    /**
     * Leaves pages in the library's memory instead of copying them to the heap. As with a direct
     * buffer, the memory is freed after the page, its events and its buffers have been garbage
     * collected. Use this for pages that the program keeps; {@code forEachPage} is faster for a
     * scan.
     *
     * @param zeroCopy whether to avoid the copy
     * @return a copy with this option
     */
    public ReadOptions withZeroCopy(boolean zeroCopy) {
        return new ReadOptions(fromOffset, packed, maxEvents, maxBytes, filter, zeroCopy);
    }

    /** The offset, the two page limits and the generated options. */
    long[] numbers(long defaultEvents) {
        return packedAfter(fromOffset, maxEvents == null ? defaultEvents : maxEvents, maxBytes);
    }

    PackedFilter filter() {
        return filter;
    }

    boolean zeroCopy() {
        return zeroCopy;
    }
}

package com.kimberlite;

import java.nio.ByteBuffer;
import java.nio.IntBuffer;
import java.nio.LongBuffer;
import java.util.AbstractList;
import java.util.Objects;
import java.util.RandomAccess;

/**
 * A list of events that were read together, in order.
 *
 * <p>The {@link Event} objects are created on access. To read a lot of data, use {@link #data()}
 * and {@link #end(int)}, which need no object for each event.
 */
public final class Page extends AbstractList<Event> implements RandomAccess {
    /** Gives access to the library's memory, and controls its lifetime. */
    interface Memory {
        ByteBuffer show(long address, long bytes);
    }

    private static final int NUMBERS = 16;

    private final PageValues values;
    private final IntBuffer ends;
    private final LongBuffer timestamps;

    /**
     * The index of the first event in the columns that belongs to this page; those before it were
     * already taken.
     */
    private final int first;

    private final long firstOffset;
    private final long nextOffset;
    private final long endOffset;
    private final long position;

    private Page(long[] numbers, PageValues values, IntBuffer ends, LongBuffer timestamps) {
        this.values = values;
        this.ends = ends;
        this.timestamps = timestamps;
        first = 0;
        firstOffset = numbers[1];
        nextOffset = numbers[3];
        endOffset = numbers[4];
        position = numbers[5];
    }

    private static long[] numbers(long page) {
        long[] numbers = new long[NUMBERS];
        Failure.check(Native.pageNumbers(page, numbers));
        return numbers;
    }

    /** Adopts a page of the library if {@code zeroCopy} is set, and otherwise copies it. */
    static Page of(long page, boolean zeroCopy) {
        return zeroCopy ? RetainedPage.adopt(page) : copy(page);
    }

    /** Copies a page of the library. */
    static Page copy(long page) {
        long[] numbers = numbers(page);
        int count = Math.toIntExact(numbers[0]);
        byte[] data = new byte[Math.toIntExact(numbers[2])];
        int[] ends = new int[count];
        long[] timestamps = new long[count];
        Native.pageColumns(page, data, ends, timestamps);
        PageValues values = copyValues(page, numbers, ByteBuffer.wrap(data));
        return new Page(numbers, values, IntBuffer.wrap(ends), LongBuffer.wrap(timestamps));
    }

    private static PageValues copyValues(long page, long[] numbers, ByteBuffer data) {
        int attributes = (int) numbers[9];
        if (attributes == 0) {
            return new PageValues(data, numbers[1], origins(page, numbers));
        }
        byte[] values = new byte[Math.toIntExact(numbers[10])];
        int[] ends = new int[Math.toIntExact(numbers[0] * Integer.bitCount(attributes))];
        Failure.check(Native.pageAttributes(page, values, ends));
        return new PageValues(
                data,
                numbers[1],
                origins(page, numbers),
                attributes,
                ByteBuffer.wrap(values),
                IntBuffer.wrap(ends));
    }

    private static Origins origins(long page, long[] numbers) {
        return numbers[13] == 0
                ? null
                : new Origins(page, (int) numbers[13], (int) numbers[14], (int) numbers[15]);
    }

    /** Copies and frees the page that a native method returned, or throws its failure. */
    static Page take(long answer) {
        long page = Failure.check(answer);
        try {
            return copy(page);
        } finally {
            Native.pageFree(page);
        }
    }

    /** Returns a page that uses the library's memory. */
    static Page show(long page, Memory memory) {
        long[] numbers = numbers(page);
        long count = numbers[0];
        return new Page(
                numbers,
                showValues(page, numbers, memory),
                memory.show(numbers[7], count * Integer.BYTES).asIntBuffer(),
                memory.show(numbers[8], count * Long.BYTES).asLongBuffer());
    }

    private static PageValues showValues(long page, long[] numbers, Memory memory) {
        ByteBuffer data = memory.show(numbers[6], numbers[2]);
        int attributes = (int) numbers[9];
        if (attributes == 0) {
            return new PageValues(data, numbers[1], origins(page, numbers));
        }
        long count = numbers[0] * Integer.bitCount(attributes);
        return new PageValues(
                data,
                numbers[1],
                origins(page, numbers),
                attributes,
                memory.show(numbers[11], numbers[10]),
                memory.show(numbers[12], count * Integer.BYTES).asIntBuffer());
    }

    private Page(Page page, int taken) {
        values = page.values;
        ends = page.ends;
        timestamps = page.timestamps;
        first = page.first + taken;
        firstOffset = values.offset(first);
        nextOffset = page.nextOffset;
        endOffset = page.endOffset;
        position = page.position;
    }

    /** Returns the rest of a page after its first events, which must not be all. */
    Page without(int taken) {
        return taken == 0 ? this : new Page(this, taken);
    }

    /** Records that a subscription delivers this page, so that its end is a transaction's end. */
    void markDelivered() {
        values.deliveredTimestamps = timestamps;
    }

    /** Records that a worker delivers each event alone, and perhaps none of those after it. */
    void markDeliveredSingly() {
        values.isDeliveredSingly = true;
    }

    @Override
    public Event get(int index) {
        Objects.checkIndex(index, size());
        long timestamp = timestamps.get(first + index);
        return new Event(values, start(index), end(index), first + index, timestamp);
    }

    @Override
    public int size() {
        return ends.limit() - first;
    }

    /**
     * The offset of the first event. In a forward read without a filter, the others follow without
     * gaps.
     *
     * @return the offset
     */
    public long firstOffset() {
        return firstOffset;
    }

    /**
     * Where the next read continues: pass it to {@link ReadOptions#withFromOffset}, or to {@link
     * ReadOptions#withBeforeOffset} when reading backwards. A subscription to all streams has a
     * {@linkplain Subscription#place place} instead.
     *
     * @return the offset
     */
    public long resumeOffset() {
        return nextOffset;
    }

    /**
     * The stream's next offset at the time of the read.
     *
     * @return the offset
     */
    public long streamEndOffset() {
        return endOffset;
    }

    /**
     * The position that the page reflects.
     *
     * @return the position; for a subscription, that of the last event, or 0 if the events have no
     *     origins
     */
    public long position() {
        return position;
    }

    /**
     * The data of all events, concatenated.
     *
     * @return a read-only view
     */
    public ByteBuffer data() {
        return values.data.duplicate();
    }

    /**
     * The position in {@link #data()} where an event's data begins.
     *
     * @param index the event's index in this page
     * @return the position of its first byte
     */
    public int start(int index) {
        return first + index == 0 ? 0 : ends.get(first + index - 1);
    }

    /**
     * The position in {@link #data()} where an event's data ends.
     *
     * @param index the event's index in this page
     * @return the position after its last byte
     */
    public int end(int index) {
        return ends.get(first + index);
    }

    /** Leaves out the data, because the text may end up in a log. */
    @Override
    public String toString() {
        return String.format(
                "Page[%d events from offset %s, %d bytes]",
                size(), Long.toUnsignedString(firstOffset), values.data.limit() - start(0));
    }
}

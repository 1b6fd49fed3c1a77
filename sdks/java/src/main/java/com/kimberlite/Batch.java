package com.kimberlite;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;

/**
 * Events packed for the library: a call with one block of bytes costs much less than one with many.
 */
final class Batch {
    /** The size range of arrays that are reused. Small ones are cheaper to allocate. */
    private static final int MIN_REUSED_BYTES = 4096;

    private static final int MAX_REUSED_BYTES = 1 << 20;

    /** The array of a released batch, which needs no zeroing and is probably still cached. */
    private static byte[] spare;

    /**
     * The concatenated data of the events, then their values of each attribute in the set. Unused
     * bytes may follow. It is null after {@link #release}.
     */
    byte[] data;

    /** The length of each event's data, then that of each value. */
    final int[] lengths;

    /** The set of the attributes that some event has. */
    final int attributes;

    private Batch(byte[] data, int[] lengths, int attributes) {
        this.data = data;
        this.lengths = lengths;
        this.attributes = attributes;
    }

    /**
     * The maximum size of an array. The limit of a batch is smaller, and the library enforces it.
     */
    private static final int MOST_BYTES = Integer.MAX_VALUE - 8;

    /** The number of events. */
    int count() {
        return lengths.length / (1 + Integer.bitCount(attributes));
    }

    /** Makes the data's array available to the next batch, once the library has copied it. */
    void release() {
        // A single value may be the caller's own array.
        if (lengths.length > 1 && isReused(data.length)) {
            exchangeSpare(data);
        }
        data = null;
    }

    private static boolean isReused(long size) {
        return size >= MIN_REUSED_BYTES && size <= MAX_REUSED_BYTES;
    }

    private static synchronized byte[] exchangeSpare(byte[] array) {
        byte[] previous = spare;
        spare = array;
        return previous;
    }

    /** Keeps null elements, so that packing can name them. */
    static List<NewEvent> list(NewEvent first, NewEvent[] more) {
        List<NewEvent> events = new ArrayList<>(1 + more.length);
        events.add(first);
        Collections.addAll(events, more);
        return events;
    }

    static Batch ofEvents(Collection<NewEvent> events) {
        NewEvent[] all = events.toArray(new NewEvent[0]);
        int attributes = 0;
        long size = 0;
        for (int i = 0; i < all.length; i++) {
            if (all[i] == null) {
                throw new InvalidArgumentException("events[" + i + "] is null");
            }
            attributes |= all[i].attributes();
            size += all[i].packedBytes();
        }
        int[] lengths = new int[all.length * (1 + Integer.bitCount(attributes))];
        Batch batch = new Batch(allocate(size), lengths, attributes);
        int index = 0;
        int offset = 0;
        for (NewEvent event : all) {
            offset = batch.put(event.sharedData(), index++, offset);
        }
        for (int rest = attributes; rest != 0; rest &= rest - 1) {
            int attribute = Integer.numberOfTrailingZeros(rest);
            for (NewEvent event : all) {
                offset = batch.put(event.value(attribute), index++, offset);
            }
        }
        return batch;
    }

    /** Copies a value to an offset, and returns the offset after it. */
    private int put(byte[] value, int index, int offset) {
        System.arraycopy(value, 0, data, offset, value.length);
        lengths[index] = value.length;
        return offset + value.length;
    }

    static Batch of(Collection<byte[]> events) {
        byte[][] all = events.toArray(new byte[0][]);
        int[] lengths = new int[all.length];
        long size = 0;
        for (int i = 0; i < all.length; i++) {
            if (all[i] == null) {
                throw new InvalidArgumentException("events[" + i + "] is null");
            }
            lengths[i] = all[i].length;
            size += all[i].length;
        }
        if (all.length == 1) {
            return new Batch(all[0], lengths, 0);
        }
        byte[] data = allocate(size);
        int offset = 0;
        for (byte[] event : all) {
            System.arraycopy(event, 0, data, offset, event.length);
            offset += event.length;
        }
        return new Batch(data, lengths, 0);
    }

    private static byte[] allocate(long size) {
        if (size > MOST_BYTES) {
            throw new LimitExceededException(
                    "events has " + size + " bytes, but a batch has at most " + Limits.BATCH_BYTES);
        }
        byte[] reused = isReused(size) ? exchangeSpare(null) : null;
        return reused != null && reused.length >= size ? reused : new byte[(int) size];
    }
}

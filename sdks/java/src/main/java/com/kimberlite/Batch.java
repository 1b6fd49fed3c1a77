package com.kimberlite;

import java.lang.invoke.MethodHandles;
import java.lang.invoke.VarHandle;
import java.nio.ByteOrder;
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
        // Copying to a NewEvent[] would check the class of each element in a slow loop.
        Object[] all = events.toArray();
        int attributes = 0;
        long size = 0;
        for (int i = 0; i < all.length; i++) {
            NewEvent event = (NewEvent) all[i];
            if (event == null) {
                throw new InvalidArgumentException("events[" + i + "] is null");
            }
            attributes |= event.attributes();
            size += event.packedBytes();
        }
        int[] lengths = new int[all.length * (1 + Integer.bitCount(attributes))];
        byte[] data = allocate(size);
        int offset = 0;
        for (int i = 0; i < all.length; i++) {
            byte[] value = ((NewEvent) all[i]).sharedData();
            System.arraycopy(value, 0, data, offset, value.length);
            lengths[i] = value.length;
            offset += value.length;
        }
        int index = all.length;
        for (int rest = attributes; rest != 0; rest &= rest - 1) {
            int attribute = Integer.numberOfTrailingZeros(rest);
            for (Object event : all) {
                byte[] value = ((NewEvent) event).value(attribute);
                ShortCopy.copy(value, data, offset);
                lengths[index++] = value.length;
                offset += value.length;
            }
        }
        return new Batch(data, lengths, attributes);
    }

    static Batch of(Collection<byte[]> events) {
        Object[] all = events.toArray();
        int[] lengths = new int[all.length];
        long size = 0;
        for (int i = 0; i < all.length; i++) {
            byte[] event = (byte[]) all[i];
            if (event == null) {
                throw new InvalidArgumentException("events[" + i + "] is null");
            }
            lengths[i] = event.length;
            size += event.length;
        }
        if (all.length == 1) {
            return new Batch((byte[]) all[0], lengths, 0);
        }
        byte[] data = allocate(size);
        int offset = 0;
        for (Object element : all) {
            byte[] event = (byte[]) element;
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

    /** Copies attribute values. It is a separate class so that plain appends need not load it. */
    private static final class ShortCopy {
        private static final VarHandle LONGS =
                MethodHandles.byteArrayViewVarHandle(long[].class, ByteOrder.nativeOrder());

        /** For a longer value, {@code System.arraycopy} is worth the cost of its call. */
        private static final int MAX_BYTES = 32;

        static void copy(byte[] value, byte[] to, int offset) {
            if (value.length < Long.BYTES || value.length > MAX_BYTES) {
                System.arraycopy(value, 0, to, offset, value.length);
                return;
            }
            // The last step may overlap the previous one.
            int last = value.length - Long.BYTES;
            int at = 0;
            do {
                LONGS.set(to, offset + at, (long) LONGS.get(value, at));
                at += Long.BYTES;
            } while (at < last);
            LONGS.set(to, offset + last, (long) LONGS.get(value, last));
        }
    }
}

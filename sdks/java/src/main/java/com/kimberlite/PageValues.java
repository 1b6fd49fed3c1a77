package com.kimberlite;

import java.nio.ByteBuffer;
import java.nio.IntBuffer;
import java.nio.LongBuffer;

/**
 * The data, attributes and origins of a page. Its events reach them through one reference, so that
 * they make no event larger.
 */
final class PageValues {
    /** The timestamps of a subscription's page, which has whole transactions; otherwise null. */
    LongBuffer deliveredTimestamps;

    /** Whether the page has a worker's preview, so each event is a delivery of its own. */
    boolean isDeliveredSingly;

    /** The concatenated data of the events. */
    final ByteBuffer data;

    /** The set of the attributes that have a column; the columns are in the order of the bits. */
    private final int attributes;

    private final long firstOffset;

    /** Null for a page of a read or subscription without a filter. */
    final Origins origins;

    /** The values, column after column, and where each ends; null without attributes. */
    private final ByteBuffer values;

    private final IntBuffer ends;

    /** For a page without attributes. */
    PageValues(ByteBuffer data, long firstOffset, Origins origins) {
        this(data, firstOffset, origins, 0, null, null);
    }

    PageValues(
            ByteBuffer data,
            long firstOffset,
            Origins origins,
            int attributes,
            ByteBuffer values,
            IntBuffer ends) {
        this.origins = origins;
        this.data = data.asReadOnlyBuffer();
        this.attributes = attributes;
        this.firstOffset = firstOffset;
        this.values = values;
        this.ends = ends;
    }

    boolean hasAttributes() {
        return attributes != 0;
    }

    long offset(int index) {
        return origins == null ? firstOffset + index : origins.offset(index);
    }

    /** Copies an attribute's value of an event. */
    byte[] value(int attribute, int index) {
        int bit = 1 << attribute;
        if ((attributes & bit) == 0) {
            return AttributeValues.ABSENT;
        }
        int count = ends.limit() / Integer.bitCount(attributes);
        int at = Integer.bitCount(attributes & (bit - 1)) * count + index;
        int start = at == 0 ? 0 : ends.get(at - 1);
        byte[] value = new byte[ends.get(at) - start];
        values.get(start, value);
        return value;
    }
}

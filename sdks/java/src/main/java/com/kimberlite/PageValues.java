package com.kimberlite;

import java.nio.ByteBuffer;
import java.nio.IntBuffer;

/**
 * The data and the attributes of a page. Its events reach both through one reference, so that
 * attributes make no event larger.
 */
final class PageValues {
    /** The concatenated data of the events. */
    final ByteBuffer data;

    /** The set of the attributes that have a column; the columns are in the order of the bits. */
    private final int attributes;

    private final long firstOffset;

    /** The values, column after column, and where each ends; null without attributes. */
    private final ByteBuffer values;

    private final IntBuffer ends;

    /** For a page without attributes. */
    PageValues(ByteBuffer data) {
        this(data, 0, 0, null, null);
    }

    PageValues(
            ByteBuffer data, int attributes, long firstOffset, ByteBuffer values, IntBuffer ends) {
        this.data = data.asReadOnlyBuffer();
        this.attributes = attributes;
        this.firstOffset = firstOffset;
        this.values = values;
        this.ends = ends;
    }

    boolean hasAttributes() {
        return attributes != 0;
    }

    /** Copies an attribute's value of the event at an offset. */
    byte[] value(int attribute, long offset) {
        int bit = 1 << attribute;
        if ((attributes & bit) == 0) {
            return AttributeValues.ABSENT;
        }
        int count = ends.limit() / Integer.bitCount(attributes);
        int at = Integer.bitCount(attributes & (bit - 1)) * count + (int) (offset - firstOffset);
        int start = at == 0 ? 0 : ends.get(at - 1);
        byte[] value = new byte[ends.get(at) - start];
        values.get(start, value);
        return value;
    }
}

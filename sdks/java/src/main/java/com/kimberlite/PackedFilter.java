package com.kimberlite;

import java.util.Objects;

/** A filter as the library takes it. Both arrays are null if there is no filter. */
final class PackedFilter {
    static final PackedFilter NONE = new PackedFilter(null, null);

    final byte[] text;
    final int[] shape;

    private PackedFilter(byte[] text, int[] shape) {
        this.text = text;
        this.shape = shape;
    }

    static PackedFilter of(EventFilter filter) {
        Objects.requireNonNull(filter, "filter");
        return new PackedFilter(filter.text(), filter.shape());
    }
}

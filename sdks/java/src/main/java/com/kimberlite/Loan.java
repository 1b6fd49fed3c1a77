package com.kimberlite;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.function.Consumer;

/**
 * Memory of the library that buffers can access until the loan is closed: using one of them, or a
 * slice of it, after that throws an exception.
 */
final class Loan implements Page.Memory, AutoCloseable {
    private final Arena arena = Arena.ofConfined();

    private Loan() {}

    /** Lends a page of the library to an action. */
    static void page(long page, Consumer<? super Page> action) {
        try (Loan loan = new Loan()) {
            action.accept(Page.show(page, loan));
        }
    }

    /** Returns a buffer that accesses memory, for the thread that opened the loan. */
    @Override
    @SuppressWarnings("restricted") // The README tells users to enable native access.
    public ByteBuffer show(long address, long bytes) {
        MemorySegment segment = MemorySegment.ofAddress(address).reinterpret(bytes, arena, null);
        return segment.asByteBuffer().order(ByteOrder.nativeOrder());
    }

    @Override
    public void close() {
        arena.close();
    }
}

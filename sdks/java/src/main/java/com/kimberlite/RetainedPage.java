package com.kimberlite;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A page of the library that is freed after all buffers for its columns have been garbage
 * collected. Slices and views of a direct buffer refer to it, so no access can outlive the memory.
 */
final class RetainedPage implements Page.Memory, Runnable {
    /** By how many bytes retained memory has grown since a collection was last requested. */
    private static long growth;

    private final long page;

    /** One for each buffer, and one while the page is being built. */
    private final AtomicInteger references = new AtomicInteger(1);

    private long bytes;

    private RetainedPage(long page) {
        this.page = page;
    }

    /** Takes ownership of a page, unless this fails. */
    static Page adopt(long page) {
        RetainedPage memory = new RetainedPage(page);
        Page shown = Page.show(page, memory);
        // The collector does not see native memory. The JDK does the same for its direct buffers.
        if (needsCollection(memory.bytes)) {
            System.gc();
        }
        memory.run();
        return shown;
    }

    private static synchronized boolean needsCollection(long addedBytes) {
        growth += addedBytes;
        if (growth < Runtime.getRuntime().maxMemory()) {
            return false;
        }
        growth = 0;
        return true;
    }

    private static synchronized void freed(long bytes) {
        growth = Math.max(0, growth - bytes);
    }

    @Override
    public ByteBuffer show(long address, long length) {
        if (length == 0) {
            return ByteBuffer.allocate(0);
        }
        ByteBuffer buffer = Native.buffer(address, length);
        bytes += length;
        references.incrementAndGet();
        Handle.CLEANER.register(buffer, this);
        return buffer.order(ByteOrder.nativeOrder());
    }

    /** Releases one reference. */
    @Override
    public void run() {
        if (references.decrementAndGet() == 0) {
            Native.pageFree(page);
            freed(bytes);
        }
    }
}

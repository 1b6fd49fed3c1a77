package com.kimberlite;

/** Events that are taken without blocking: those of a page reader or of a subscription. */
interface EventSource extends AutoCloseable {
    /** Takes the next event; null at the end, or if the caller must {@link #await} it. */
    Event poll();

    /** Whether no event will follow, for another reason than an error. */
    boolean ended();

    /** Waits until {@link #poll} may have an event, after it returned null. */
    Operation<?> await();

    @Override
    void close();
}

package com.kimberlite;

import java.util.function.Consumer;

/** The client's hook for tracing, which keeps OpenTelemetry's classes optional. */
interface Tracing {
    /**
     * Starts a call's span, and may add its context to the batch. Arguments that do not apply are 0
     * or null.
     *
     * @return the action that ends the span, given the call's error or null
     */
    Consumer<KimberliteException> start(
            String operation, long stream, String sql, Batch batch, AppendKey key);
}

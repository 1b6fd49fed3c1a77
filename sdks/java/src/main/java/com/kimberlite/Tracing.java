package com.kimberlite;

import java.util.function.Consumer;

/** The client's hook for tracing, which keeps OpenTelemetry's classes optional. */
interface Tracing {
    /**
     * A call's span.
     *
     * @param traceparent the context that a write stores, or null
     * @param end ends the span, given the call's error or null
     */
    record Started(String traceparent, Consumer<KimberliteException> end) {}

    /** Starts a call's span. Arguments that do not apply are 0 or null. */
    Started start(String operation, long stream, String sql, int events);
}

package com.kimberlite;

/**
 * Processes the events or removal notices of {@link KimberliteClient#consume}.
 *
 * @param <T> {@link Event}, a list for a batch, or {@link RemovalNotice}
 */
@FunctionalInterface
public interface Handler<T> {
    /**
     * Processes one item. It may receive the same item again.
     *
     * @param item the item
     * @throws Exception to have it retried; see also {@link RetryLaterException} and {@link
     *     ParkEventException}
     */
    void handle(T item) throws Exception;

    /**
     * Processes decoded events; see {@link EventCodec#handler}.
     *
     * @param <E> the type of the values
     */
    @FunctionalInterface
    interface Typed<E> {
        /**
         * Processes one event. It may receive the same event again.
         *
         * @param value its decoded value
         * @param event the event
         * @throws Exception to have it retried
         */
        void handle(E value, Event event) throws Exception;
    }
}

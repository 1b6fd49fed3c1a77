package com.kimberlite;

import java.util.Collection;

/**
 * A part of {@link AggregatePart#executeAll} that has no state, from {@link Aggregate#appendOnly}.
 * It takes part in only one command, and is not thread-safe.
 *
 * @param <E> the events' common type
 */
public final class AppendOnlyPart<E> extends AnyPart {
    private final AggregatePart<?, E> part;

    AppendOnlyPart(AggregatePart<?, E> part) {
        this.part = part;
        part.makeAppendOnly();
    }

    /**
     * Adds an event to the decision, as {@link AggregatePart#emit} does.
     *
     * @param event the event
     */
    public void emit(E event) {
        part.emit(event);
    }

    /**
     * Adds events to the decision.
     *
     * @param values the events
     */
    public void emitAll(Collection<? extends E> values) {
        part.emitAll(values);
    }

    @Override
    AggregatePart<?, ?> inner() {
        return part;
    }
}

package com.kimberlite;

import java.util.function.Function;

/** A handler that decodes events. A worker applies its filter by type to the decoded values. */
final class TypedHandler<T> implements Handler<T> {
    /** A filter that also selects old types, and a handler that skips the unwanted ones. */
    record Selection<T>(EventFilter filter, Handler<T> handler) {}

    private final Handler<T> all;
    private final Function<EventFilter, Selection<T>> select;

    private TypedHandler(Handler<T> all, Function<EventFilter, Selection<T>> select) {
        this.all = all;
        this.select = select;
    }

    static <E, T> Handler<T> of(EventCodec<E> codec, Function<EventCodec<E>, Handler<T>> adapt) {
        return new TypedHandler<>(
                adapt.apply(codec),
                filter ->
                        new Selection<>(
                                filter.withTypes(codec.withOldTypes(filter.types())),
                                adapt.apply(codec.selecting(filter.types()))));
    }

    /** Returns the filter and the handler that a worker uses in place of the given ones. */
    static <T> Selection<T> select(EventFilter filter, Handler<T> handler) {
        return handler instanceof TypedHandler<T> typed && !filter.types().isEmpty()
                ? typed.select.apply(filter)
                : new Selection<>(filter, handler);
    }

    @Override
    public void handle(T item) throws Exception {
        all.handle(item);
    }
}

package com.kimberlite;

import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/**
 * Builds a state from events, and runs commands against it. It is immutable, so one instance serves
 * all streams and threads.
 *
 * @param <S> the state's type
 * @param <E> the events' common type
 */
public final class Aggregate<S, E> {
    final EventCodec<E> codec;
    final Supplier<S> initial;
    final BiFunction<S, E, S> evolve;
    final UnaryOperator<S> copy;
    final int maxAttempts;
    final boolean skipRemoved;
    final DataClass createStream;

    /** The summary type, followed by the old ones; empty without summaries. */
    final List<String> summaryTypes;

    /**
     * Creates an aggregate.
     *
     * @param codec converts the events
     * @param initial creates the state before the first event
     * @param evolve applies an event; it may modify the state that it receives. If it throws for a
     *     new event, the command appends nothing.
     */
    public Aggregate(EventCodec<E> codec, Supplier<S> initial, BiFunction<S, E, S> evolve) {
        this(codec, initial, evolve, null, Abi.AGGREGATE_MAX_ATTEMPTS, false, null, List.of());
    }

    private Aggregate(
            EventCodec<E> codec,
            Supplier<S> initial,
            BiFunction<S, E, S> evolve,
            UnaryOperator<S> copy,
            int maxAttempts,
            boolean skipRemoved,
            DataClass createStream,
            List<String> summaryTypes) {
        this.codec = Objects.requireNonNull(codec, "codec");
        this.initial = Objects.requireNonNull(initial, "initial");
        this.evolve = Objects.requireNonNull(evolve, "evolve");
        this.copy = copy;
        this.maxAttempts = maxAttempts;
        this.skipRemoved = skipRemoved;
        this.createStream = createStream;
        this.summaryTypes = summaryTypes;
    }

    /**
     * Allows calls to start from a snapshot. After a conflict, a command then reads only the new
     * events instead of loading the state again.
     *
     * @param copy copies a state; {@code state -> state} if that is immutable
     * @return a copy with this option
     */
    public Aggregate<S, E> withCopy(UnaryOperator<S> copy) {
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream, summaryTypes);
    }

    /**
     * Limits how often a command decides. Default: 100.
     *
     * @param maxAttempts at least 1
     * @return a copy with this option
     */
    public Aggregate<S, E> withMaxAttempts(int maxAttempts) {
        if (maxAttempts < 1) {
            throw new InvalidArgumentException("maxAttempts must be at least 1");
        }
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream, summaryTypes);
    }

    /**
     * Skips erased and expired events instead of failing with {@link RemovedException}.
     *
     * @param skipRemoved whether to skip them
     * @return a copy with this option
     */
    public Aggregate<S, E> withSkipRemoved(boolean skipRemoved) {
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream, summaryTypes);
    }

    /**
     * Lets a missing stream name load as the initial state. The first append creates the stream.
     *
     * @param createStream the class of its data
     * @return a copy with this option
     */
    public Aggregate<S, E> withCreateStream(DataClass createStream) {
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream, summaryTypes);
    }

    /**
     * Loads from the newest summary. Applying it to the initial state must give the whole state.
     *
     * @param summaryType the event type of summaries
     * @return a copy with this option
     */
    public Aggregate<S, E> withSummaryType(String summaryType) {
        return withSummaryType(summaryType, List.of());
    }

    /**
     * Like {@link #withSummaryType(String)}, for a type that has replaced others. A load also
     * starts at those.
     *
     * @param summaryType the event type of summaries
     * @param oldTypes the types that the codec's upcasters convert to it
     * @return a copy with this option
     */
    public Aggregate<S, E> withSummaryType(String summaryType, List<String> oldTypes) {
        // A load would start at a summary that the codec skips, and so lose the earlier events.
        if (!codec.isRegistered(summaryType)) {
            throw new InvalidArgumentException("summaryType " + summaryType + " is not registered");
        }
        List<String> types = new ArrayList<>(List.of(summaryType));
        for (String old : oldTypes) {
            if (!codec.hasUpcaster(old)) {
                throw new InvalidArgumentException("the old type " + old + " has no upcaster");
            }
            types.add(old);
        }
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream, types);
    }

    /**
     * Selects a stream or subject for {@link AggregatePart#executeAll}.
     *
     * @param id the stream or subject
     * @return a part for one command
     */
    public AggregatePart<S, E> part(AggregateId id) {
        return part(id, null);
    }

    /**
     * Like {@link #part(AggregateId)}, starting from a snapshot.
     *
     * @param id the stream or subject
     * @param saved as for {@link #load(KimberliteClient, AggregateId, Snapshot)}
     * @return a part for one command
     */
    public AggregatePart<S, E> part(AggregateId id, Snapshot<S> saved) {
        return new AggregatePart<>(this, id, saved);
    }

    /**
     * Selects a stream or subject that {@link AggregatePart#executeAll} appends to without loading
     * it, such as a fee account. It never conflicts, and cannot get a summary. It also gets the
     * events if it was closed or erased.
     *
     * @param id the stream or subject
     * @return a part for one command
     */
    public AppendOnlyPart<E> appendOnly(AggregateId id) {
        return new AppendOnlyPart<>(part(id));
    }

    /**
     * Loads the state without the events after a position.
     *
     * @param client the client
     * @param id the stream or subject
     * @param position the position; 0 gives the initial state
     * @return the state
     */
    public Snapshot<S> loadAsOf(KimberliteClient client, AggregateId id, long position) {
        if (position < 0) {
            throw new InvalidArgumentException(
                    "position is " + position + "; it must be 0 or more");
        }
        return Command.load(client, part(id), Abi.COMMAND_AS_OF_POSITION, position);
    }

    /**
     * Loads the state without the events that were committed after a time.
     *
     * @param client the client
     * @param id the stream or subject
     * @param time the time; one before the first event gives the initial state
     * @return the state
     */
    public Snapshot<S> loadAsOf(KimberliteClient client, AggregateId id, Instant time) {
        return Command.load(client, part(id), Abi.COMMAND_AS_OF_TIME, Times.ns(time));
    }

    /**
     * Loads the current state.
     *
     * @param client the client
     * @param id the stream or subject
     * @return the state
     */
    public Snapshot<S> load(KimberliteClient client, AggregateId id) {
        return load(client, id, null);
    }

    /**
     * Loads the current state from a snapshot and the events after it. The snapshot is discarded if
     * a removal or a restore may have affected it.
     *
     * @param client the client
     * @param id the stream or subject
     * @param saved an earlier result for that id, or null; it requires {@link #withCopy}
     * @return the state
     */
    public Snapshot<S> load(KimberliteClient client, AggregateId id, Snapshot<S> saved) {
        return Command.load(client, part(id, saved), 0, 0);
    }

    /**
     * Appends the events that a function returns for the current state. If the state was stale, it
     * decides again, even after an exception. No other error is retried; if the exception has an
     * {@link KimberliteException#appendKey() appendKey}, the events may have committed.
     *
     * @param client the client
     * @param id the stream or subject
     * @param decide returns the events; it must not modify the state or have side effects
     * @return the state after those events
     * @throws OffsetMismatchException if the last attempt conflicts
     */
    public Snapshot<S> execute(
            KimberliteClient client, AggregateId id, Function<S, List<? extends E>> decide) {
        return execute(client, id, null, decide);
    }

    /**
     * Like {@link #execute(KimberliteClient, AggregateId, Function)}, starting from a snapshot.
     *
     * @param client the client
     * @param id the stream or subject
     * @param saved as for {@link #load(KimberliteClient, AggregateId, Snapshot)}
     * @param decide returns the events
     * @return the state after those events
     */
    public Snapshot<S> execute(
            KimberliteClient client,
            AggregateId id,
            Snapshot<S> saved,
            Function<S, List<? extends E>> decide) {
        return executeWith(client, id, saved, CommandOptions.DEFAULT, decide).snapshot();
    }

    /**
     * Like {@link #execute(KimberliteClient, AggregateId, Function)}, with options. It also returns
     * the commit position.
     *
     * @param client the client
     * @param id the stream or subject
     * @param command the options
     * @param decide returns the events
     * @return the state after those events, and their position
     */
    public Executed<S> executeWith(
            KimberliteClient client,
            AggregateId id,
            CommandOptions command,
            Function<S, List<? extends E>> decide) {
        return executeWith(client, id, null, command, decide);
    }

    /**
     * Like {@link #executeWith(KimberliteClient, AggregateId, CommandOptions, Function)}, starting
     * from a snapshot.
     *
     * @param client the client
     * @param id the stream or subject
     * @param saved as for {@link #load(KimberliteClient, AggregateId, Snapshot)}
     * @param command the options
     * @param decide returns the events
     * @return the state after those events, and their position
     */
    public Executed<S> executeWith(
            KimberliteClient client,
            AggregateId id,
            Snapshot<S> saved,
            CommandOptions command,
            Function<S, List<? extends E>> decide) {
        AggregatePart<S, E> part = part(id, saved);
        if (command.expectedVersion != null) {
            part.expectedVersion(command.expectedVersion);
        }
        Runnable emit =
                () -> {
                    List<? extends E> values = decide.apply(part.state());
                    part.emitAll(Objects.requireNonNull(values, "decide must return a list"));
                };
        ExecutedAll done = new Command(List.of(part), command).run(client, emit);
        return new Executed<>(part.snapshot(), done.commitPosition(), done.repeated());
    }
}

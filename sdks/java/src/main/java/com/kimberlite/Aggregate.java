package com.kimberlite;

import com.kimberlite.EventCodec.Encoded;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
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
    private final EventCodec<E> codec;
    private final Supplier<S> initial;
    private final BiFunction<S, E, S> evolve;
    private final UnaryOperator<S> copy;
    private final int maxAttempts;
    private final boolean skipRemoved;
    private final DataClass createStream;

    /**
     * Creates an aggregate.
     *
     * @param codec converts the events
     * @param initial creates the state before the first event
     * @param evolve applies an event; it may modify the state that it receives, and should not
     *     throw
     */
    public Aggregate(EventCodec<E> codec, Supplier<S> initial, BiFunction<S, E, S> evolve) {
        this(codec, initial, evolve, null, Abi.AGGREGATE_MAX_ATTEMPTS, false, null);
    }

    private Aggregate(
            EventCodec<E> codec,
            Supplier<S> initial,
            BiFunction<S, E, S> evolve,
            UnaryOperator<S> copy,
            int maxAttempts,
            boolean skipRemoved,
            DataClass createStream) {
        this.codec = Objects.requireNonNull(codec, "codec");
        this.initial = Objects.requireNonNull(initial, "initial");
        this.evolve = Objects.requireNonNull(evolve, "evolve");
        this.copy = copy;
        this.maxAttempts = maxAttempts;
        this.skipRemoved = skipRemoved;
        this.createStream = createStream;
    }

    /**
     * Allows calls to start from a snapshot.
     *
     * @param copy copies the snapshot's state; {@code state -> state} if that is immutable
     * @return a copy with this option
     */
    public Aggregate<S, E> withCopy(UnaryOperator<S> copy) {
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream);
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
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream);
    }

    /**
     * Skips erased and expired events instead of failing with {@link RemovedException}.
     *
     * @param skipRemoved whether to skip them
     * @return a copy with this option
     */
    public Aggregate<S, E> withSkipRemoved(boolean skipRemoved) {
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream);
    }

    /**
     * Lets a missing stream name load as the initial state. The first append creates the stream.
     *
     * @param createStream the class of its data
     * @return a copy with this option
     */
    public Aggregate<S, E> withCreateStream(DataClass createStream) {
        return new Aggregate<>(
                codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream);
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
        return execute(client, id, saved, state -> List.of());
    }

    /**
     * Loads the state, and appends the events that a function returns for it. After a conflict, it
     * reads the new events and decides again. No other error is retried; if the exception has an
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
     * Like {@link #execute(KimberliteClient, AggregateId, Function)}, with a request id or
     * metadata. It also returns the commit position.
     *
     * @param client the client
     * @param id the stream or subject
     * @param command the options
     * @param decide returns the events; it is not called for a repeated request id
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
        long[] progress = start(id, saved);
        S state = saved == null ? null : copy.apply(saved.state());
        StreamArgument stream =
                id.stream == null
                        ? new StreamArgument(id.streamName)
                        : new StreamArgument(id.stream);
        byte[] subject = id.subject == null ? null : Text.utf8(id.subject, "subject");
        AppendOptions options = command.append;
        options = createStream == null ? options : options.withCreateStream(createStream);
        List<Encoded<E>> decision = List.of();
        while (true) {
            Batch batch =
                    Batch.ofEvents(decision.stream().map(e -> command.applyTo(e.event())).toList());
            List<Event> page =
                    client.operations().aggregateStep(stream, subject, batch, options, progress);
            long flags = progress[0];
            state = (flags & Abi.AGGREGATE_RESET) == 0 ? state : initial.get();
            for (Event event : page) {
                Optional<E> value = codec.decode(event, stream.id);
                state = value.isPresent() ? evolve.apply(state, value.get()) : state;
            }
            if ((flags & Abi.AGGREGATE_COMMITTED) != 0) {
                for (Encoded<E> committed : decision) {
                    state = evolve.apply(state, committed.decoded());
                }
                return Executed.of(state, id, progress);
            }
            if ((flags & Abi.AGGREGATE_DECIDE) == 0) {
                // An embedded database responds too quickly for a call to notice an interrupt.
                Waiting.checkInterrupt();
                decision = List.of();
                continue;
            }
            boolean repeated = (flags & Abi.AGGREGATE_REPEATED) != 0;
            List<? extends E> values = repeated ? List.of() : decide.apply(state);
            Objects.requireNonNull(values, "decide must return a list of events");
            decision = values.stream().map(codec::roundTrip).toList();
            if (decision.isEmpty()) {
                return Executed.of(state, id, progress);
            }
        }
    }

    /** Returns the progress for the first step. */
    private long[] start(AggregateId id, Snapshot<S> saved) {
        long flags = skipRemoved ? Abi.AGGREGATE_SKIP_REMOVED : 0;
        if (saved == null) {
            return new long[] {flags, maxAttempts, 0, 0, 0, 0, 0, 0, 0};
        }
        if (copy == null) {
            throw new InvalidArgumentException("starting from a snapshot requires withCopy");
        }
        if (!id.equals(new AggregateId(saved.stream(), saved.streamName(), saved.subject()))) {
            throw new InvalidArgumentException("the snapshot belongs to another stream or subject");
        }
        return saved.progress(flags, maxAttempts);
    }
}

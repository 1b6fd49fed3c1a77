package com.kimberlite;

import com.kimberlite.EventCodec.Encoded;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.regex.Pattern;

/**
 * Builds a state from events, and runs commands against it. It is immutable, so one instance serves
 * all streams and threads.
 *
 * @param <S> the state's type
 * @param <E> the events' common type
 */
public final class Aggregate<S, E> {
    /** The metadata field with the number of a subject's earlier events. */
    private static final String SEQUENCE = "\"" + AggregateRules.SEQUENCE_FIELD + "\"";

    private static final Pattern SEQUENCE_MEMBER =
            Pattern.compile(SEQUENCE + "\\s*:\\s*(\\d{1,18})\\s*[,}]");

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
        this(codec, initial, evolve, null, AggregateRules.MAX_ATTEMPTS, false, null);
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
        return catchUp(
                client,
                new Snapshot<>(initial.get(), id.stream, id.streamName, id.subject, 0, 0, 0, 0, 0));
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
        if (saved == null) {
            return load(client, id);
        }
        if (copy == null) {
            throw new InvalidArgumentException("starting from a snapshot requires withCopy");
        }
        if (!id.equals(new AggregateId(saved.stream(), saved.streamName(), saved.subject()))) {
            throw new InvalidArgumentException("the snapshot belongs to another stream or subject");
        }
        List<Object> params =
                List.of(
                        saved.position(),
                        saved.lastTimestampNs(),
                        saved.resumeOffset(),
                        saved.streamNumber(),
                        Objects.toString(id.streamName, ""));
        QueryResult<Row> removals = client.query(AggregateRules.REMOVALS_QUERY, params);
        // A restore may have replaced the last event, or the offsets after it.
        if (!removals.isEmpty() || !hasLastEvent(client, saved)) {
            return load(client, id);
        }
        S state = copy.apply(saved.state());
        return catchUp(client, saved.resuming(state, saved.lastOffset() + 1, removals.position()));
    }

    private boolean hasLastEvent(KimberliteClient client, Snapshot<S> saved) {
        ReadOptions one = readOptions(saved.subject()).withMaxEvents(1);
        try {
            Page page = read(client, saved, one.withFromOffset(saved.lastOffset()));
            return !page.isEmpty()
                    && page.get(0).offset() == saved.lastOffset()
                    && page.get(0).timestampNs() == saved.lastTimestampNs();
        } catch (OffsetOutOfRangeException | StreamNotFoundException e) {
            return false;
        }
    }

    private Page read(KimberliteClient client, Snapshot<S> of, ReadOptions options) {
        return of.stream() == null
                ? client.read(of.streamName(), options)
                : client.read(of.stream(), options);
    }

    private ReadOptions readOptions(String subject) {
        ReadOptions all = ReadOptions.DEFAULT.withSkipExpired(skipRemoved);
        return subject == null ? all : all.withFilter(EventFilter.ALL.withSubjects(subject));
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
        Snapshot<S> current = load(client, id, saved);
        for (int attempt = 1; ; attempt++) {
            List<? extends E> values = decide.apply(current.state());
            Objects.requireNonNull(values, "decide must return a list of events");
            List<Encoded<E>> decision = values.stream().map(codec::roundTrip).toList();
            if (decision.isEmpty()) {
                return current;
            }
            AppendResult result;
            try {
                result = append(client, current, decision);
            } catch (OffsetMismatchException | RemovedException e) {
                if (attempt == maxAttempts) {
                    throw e;
                }
                pause(attempt);
                boolean isRemoved = e instanceof RemovedException;
                current = isRemoved ? load(client, id) : catchUp(client, current);
                continue;
            }
            for (int i = 0; i < decision.size(); i++) {
                S state = evolve.apply(current.state(), decision.get(i).decoded());
                current = current.after(state, result.firstOffset() + i, result.timestampNs());
            }
            return current;
        }
    }

    private static void pause(int conflicts) {
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(AggregateRules.backoffMs(conflicts)));
        Waiting.checkInterrupt();
    }

    private AppendResult append(KimberliteClient client, Snapshot<S> seen, List<Encoded<E>> all) {
        List<NewEvent> events = new ArrayList<>(all.stream().map(Encoded::event).toList());
        AppendOptions options = AppendOptions.DEFAULT.withReadPosition(seen.position());
        if (seen.subject() == null) {
            options = options.withExpectedOffset(seen.resumeOffset());
        } else {
            SubjectCondition unchanged = new SubjectCondition(seen.subject(), seen.resumeOffset());
            options = options.withConditions(unchanged);
            for (int i = 0; i < events.size(); i++) {
                String metadata = "{" + SEQUENCE + ":" + (seen.eventCount() + i) + "}";
                events.set(i, events.get(i).withSubject(seen.subject()).withMetadata(metadata));
            }
        }
        if (seen.stream() != null) {
            return client.append(seen.stream(), events, options);
        }
        if (createStream != null) {
            options = options.withCreateStream(createStream);
        }
        return client.append(seen.streamName(), events, options);
    }

    private Snapshot<S> catchUp(KimberliteClient client, Snapshot<S> current) {
        ReadOptions options = readOptions(current.subject());
        Page page;
        do {
            try {
                page = read(client, current, options.withFromOffset(current.resumeOffset()));
            } catch (StreamNotFoundException e) {
                if (createStream == null
                        || current.stream() != null
                        || current.resumeOffset() != 0) {
                    throw e;
                }
                return current;
            }
            current = apply(current, page);
        } while (page.resumeOffset() < page.streamEndOffset());
        return current;
    }

    private Snapshot<S> apply(Snapshot<S> before, Page page) {
        if (!skipRemoved && before.subject() != null && hasSequenceGap(page, before.eventCount())) {
            throw erased(before.streamLabel());
        }
        Snapshot<S> current = before;
        for (Event event : page) {
            S state = current.state();
            Optional<E> value = codec.decode(event, before.streamNumber());
            if (value.isPresent()) {
                state = evolve.apply(state, value.get());
            } else if (!skipRemoved && EventCodec.isTombstone(event.type().orElse(""))) {
                throw erased(before.streamLabel());
            }
            current = current.after(state, event.offset(), event.timestampNs());
        }
        // A later position would hide an erasure of events that are already applied.
        long position = before.resumeOffset() == 0 ? page.position() : before.position();
        return current.resuming(current.state(), page.resumeOffset(), position);
    }

    /** Detects a subject's erased events, which a subject filter does not return. */
    private static boolean hasSequenceGap(Page page, long earlier) {
        for (int i = page.size() - 1; i >= 0; i--) {
            String sequence = Metadata.find(page.get(i).metadata().orElse(""), SEQUENCE_MEMBER);
            if (!sequence.isEmpty()) {
                return Long.parseLong(sequence) > earlier + i;
            }
        }
        return false;
    }

    private static RemovedException erased(String stream) {
        String problem = "events of this aggregate in stream " + stream + " were erased";
        return new RemovedException(problem + "; use withSkipRemoved to load the remaining events");
    }
}

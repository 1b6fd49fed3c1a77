package com.kimberlite;

import com.kimberlite.EventCodec.Encoded;

import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.Optional;

/**
 * One of the aggregates of {@link #executeAll}, from {@link Aggregate#part}. It takes part in only
 * one command, and is not thread-safe.
 *
 * @param <S> the state's type
 * @param <E> the events' common type
 */
public final class AggregatePart<S, E> {
    private final Aggregate<S, E> aggregate;
    private final AggregateId id;
    private final StreamArgument stream;
    private final byte[] subject;
    private final long[] progress;
    private final List<E> decision = new ArrayList<>();
    private List<NewEvent> events = List.of();
    private S state;

    /** The state without the events that are being appended, if it can be copied. */
    private S before;

    /** Null until a command starts. */
    private CommandOptions command;

    private AppendOptions options;
    private boolean isComplete;

    AggregatePart(Aggregate<S, E> aggregate, AggregateId id, Snapshot<S> saved) {
        this.aggregate = aggregate;
        this.id = id;
        stream =
                id.stream == null
                        ? new StreamArgument(id.streamName)
                        : new StreamArgument(id.stream);
        subject = id.subject == null ? null : Text.utf8(id.subject, "subject");
        long flags = aggregate.skipRemoved ? Abi.AGGREGATE_SKIP_REMOVED : 0;
        if (saved == null) {
            progress = new long[] {flags, aggregate.maxAttempts, 0, 0, 0, 0, 0, 0, 0};
            return;
        }
        if (aggregate.copy == null) {
            throw new InvalidArgumentException("starting from a snapshot requires withCopy");
        }
        if (!id.equals(new AggregateId(saved.stream(), saved.streamName(), saved.subject()))) {
            throw new InvalidArgumentException("the snapshot belongs to another stream or subject");
        }
        progress = saved.progress(flags, aggregate.maxAttempts);
        state = aggregate.copy.apply(saved.state());
    }

    /**
     * Runs one command on several aggregates. It loads the parts at one position, and decides. The
     * events commit in one transaction unless any part has changed. Conflicts are as in {@link
     * Aggregate#execute(KimberliteClient, AggregateId, java.util.function.Function)}.
     *
     * @param client the client
     * @param parts the aggregates
     * @param command the request id and metadata
     * @param decide reads each {@link #state}, and calls {@link #emit}; it has no other effects
     * @return the commit position; each part has its own {@link #snapshot}
     */
    public static ExecutedAll executeAll(
            KimberliteClient client,
            List<? extends AggregatePart<?, ?>> parts,
            CommandOptions command,
            Runnable decide) {
        if (command.hasExpectedVersion) {
            throw new InvalidArgumentException("expectedVersion is only for one aggregate");
        }
        List<AggregatePart<?, ?>> all = List.copyOf(parts);
        all.forEach(part -> part.start(command));
        Executed<?> outcome = run(client, all, decide).result();
        all.forEach(part -> part.isComplete = true);
        return new ExecutedAll(outcome.commitPosition(), outcome.repeated());
    }

    /** Returns a part that knows the command's outcome. */
    private static AggregatePart<?, ?> run(
            KimberliteClient client, List<AggregatePart<?, ?>> parts, Runnable decide) {
        while (true) {
            long position = transact(client, parts);
            if (parts.get(0).has(Abi.AGGREGATE_COMMITTED)) {
                return parts.get(0);
            }
            parts.forEach(part -> part.load(client, position));
            for (AggregatePart<?, ?> part : parts) {
                if (part.has(Abi.AGGREGATE_REPEATED)) {
                    return part;
                }
            }
            decide.run();
            boolean hasEvents = false;
            for (AggregatePart<?, ?> part : parts) {
                hasEvents |= part.applyDecision();
            }
            if (!hasEvents) {
                return parts.get(0);
            }
        }
    }

    /** Commits the events. Without any, or after a conflict, it returns the position to load at. */
    private static long transact(KimberliteClient client, List<AggregatePart<?, ?>> parts) {
        Invocation call = new Invocation(Abi.AGGREGATE_TRANSACT_CALL);
        call.add("", parts.size());
        parts.forEach(part -> part.addTo(call));
        Invocation.Reader result =
                Waiting.run(call.operation("transact", 0, client.operations(), reader -> reader));
        result.data();
        long position = result.number();
        for (AggregatePart<?, ?> part : parts) {
            for (int index = 0; index < part.progress.length; index++) {
                part.progress[index] = result.number();
            }
            part.settle();
        }
        return position;
    }

    /** Encodes the part as aggregate/records.rs in the client crate describes. */
    private void addTo(Invocation call) {
        for (long number : progress) {
            call.add("", number);
        }
        call.add("", stream.name != null);
        if (stream.name != null) {
            call.putBytes("", stream.name);
        } else {
            call.add("", stream.id);
        }
        call.add("", aggregate.createStream == null ? 0 : aggregate.createStream.number() + 1L);
        call.add("", subject != null);
        call.putBytes("", subject == null ? new byte[0] : subject);
        call.add("", command.requestId);
        call.add("", events.size());
        for (NewEvent event : events) {
            call.add("", event.type().orElse(""));
            call.add("", event.metadata().orElse(""));
            call.putBytes("", event.data());
        }
    }

    /**
     * Returns the state to decide on.
     *
     * @return the state, which the decision must not modify
     */
    public S state() {
        return state;
    }

    /**
     * Adds an event to the decision. The state includes it only after the decision.
     *
     * @param event the event
     */
    public void emit(E event) {
        decision.add(event);
    }

    /**
     * Adds events to the decision.
     *
     * @param values the events
     */
    public void emitAll(Collection<? extends E> values) {
        decision.addAll(Objects.requireNonNull(values, "values"));
    }

    /**
     * Returns the state after the command.
     *
     * @return the snapshot
     * @throws InvalidArgumentException unless the command has succeeded
     */
    public Snapshot<S> snapshot() {
        if (!isComplete) {
            throw new InvalidArgumentException("the part's command has not succeeded");
        }
        return result().snapshot();
    }

    Executed<S> result() {
        return Executed.of(state, id, progress);
    }

    boolean has(long flag) {
        return (progress[0] & flag) != 0;
    }

    void start(CommandOptions given) {
        if (command != null) {
            throw new InvalidArgumentException(
                    "the part has been used; call part for each command");
        }
        command = given;
        options = given.append;
        if (!aggregate.summaryType.isEmpty()) {
            options = options.withSummaryType(aggregate.summaryType);
        }
        if (aggregate.createStream != null) {
            options = options.withCreateStream(aggregate.createStream);
        }
    }

    /** Reads until the state is ready for a decision, as of a position unless that is 0. */
    void load(KimberliteClient client, long position) {
        AppendOptions read = position == 0 ? options : options.withReadPosition(position);
        decision.clear();
        while (true) {
            Batch none = Batch.ofEvents(List.of());
            List<Event> page =
                    client.operations().aggregateStep(stream, subject, none, read, progress);
            state = has(Abi.AGGREGATE_RESET) ? aggregate.initial.get() : state;
            for (Event event : page) {
                Optional<E> value = aggregate.codec.decode(event, stream.id);
                state = value.isPresent() ? aggregate.evolve.apply(state, value.get()) : state;
            }
            if (has(Abi.AGGREGATE_DECIDE)) {
                return;
            }
            // An embedded database responds too quickly for a call to notice an interrupt.
            Waiting.checkInterrupt();
        }
    }

    /** Applies the emitted events to the state, and returns whether there are any. */
    boolean applyDecision() {
        if (decision.isEmpty()) {
            return false;
        }
        List<Encoded<E>> encoded = decision.stream().map(aggregate.codec::roundTrip).toList();
        events = encoded.stream().map(one -> command.applyTo(one.event())).toList();
        if (aggregate.copy != null) {
            before = aggregate.copy.apply(state);
        } else {
            progress[0] |= Abi.AGGREGATE_MODIFIED;
        }
        for (Encoded<E> one : encoded) {
            state = aggregate.evolve.apply(state, one.decoded());
        }
        return true;
    }

    /** Appends the events of this part alone, and returns whether they have committed. */
    boolean append(KimberliteClient client) {
        client.operations()
                .aggregateStep(stream, subject, Batch.ofEvents(events), options, progress);
        settle();
        if (!has(Abi.AGGREGATE_COMMITTED)) {
            Waiting.checkInterrupt();
        }
        return has(Abi.AGGREGATE_COMMITTED);
    }

    private void settle() {
        if (!events.isEmpty() && aggregate.copy != null && !has(Abi.AGGREGATE_COMMITTED)) {
            state = before;
        }
        before = null;
        events = List.of();
    }
}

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
public final class AggregatePart<S, E> extends AnyPart {
    enum Stage {
        UNUSED,
        RUNNING,
        DECIDING,
        COMPLETE
    }

    // The indexes of the fields of a KmbCommandPart.
    private static final int FLAGS = 0;
    static final int STREAM_ID = 1;
    private static final int STREAM_NAME_LEN = 2;
    private static final int SUBJECT_LEN = 3;
    private static final int SUMMARY_TYPES_LEN = 4;
    private static final int CREATE_STREAM = 5;
    private static final int MAX_ATTEMPTS = 6;
    private static final int EXPECTED_VERSION = 7;
    static final int NEW_EVENTS = 8;
    static final int PAGE_EVENTS = 9;
    private static final int RESUME_OFFSET = 10;
    private static final int POSITION = 11;
    private static final int EVENT_COUNT = 12;
    private static final int LAST_OFFSET = 13;
    private static final int LAST_TIMESTAMP_NS = 14;
    private static final int VERSION = 15;
    static final int NUMBERS = 16;

    final long[] numbers = new long[NUMBERS];
    Stage stage = Stage.UNUSED;

    private final Aggregate<S, E> aggregate;
    private final AggregateId id;
    private final List<E> decision = new ArrayList<>();
    private S state;

    /** A state that reflects only stored events, and that evolve never gets. */
    private S stored;

    /** Whether the caller's snapshot or a copy has provided that state, which may be null. */
    private boolean hasStored;

    /** Whether the state reflects events that have not committed. */
    private boolean hasNewEvents;

    AggregatePart(Aggregate<S, E> aggregate, AggregateId id, Snapshot<S> saved) {
        this.aggregate = aggregate;
        this.id = Objects.requireNonNull(id, "id");
        if (saved == null) {
            state = aggregate.initial.get();
            return;
        }
        if (aggregate.copy == null) {
            throw new InvalidArgumentException("starting from a snapshot requires withCopy");
        }
        if (!id.equals(new AggregateId(saved.stream(), saved.streamName(), saved.subject()))) {
            throw new InvalidArgumentException("the snapshot belongs to another stream or subject");
        }
        stored = saved.state();
        hasStored = true;
        state = aggregate.copy.apply(stored);
        numbers[FLAGS] = saved.whole() ? Abi.PART_WHOLE : 0;
        numbers[RESUME_OFFSET] = saved.resumeOffset();
        numbers[POSITION] = saved.position();
        numbers[EVENT_COUNT] = saved.eventCount();
        numbers[LAST_OFFSET] = saved.lastOffset();
        numbers[LAST_TIMESTAMP_NS] = saved.lastTimestampNs();
        numbers[VERSION] = saved.version();
    }

    /**
     * Runs one command on several aggregates. It loads the parts at one position, and decides. The
     * events commit in one transaction unless a loaded part has changed. Conflicts are as in {@link
     * Aggregate#execute(KimberliteClient, AggregateId, java.util.function.Function)}.
     *
     * @param client the client
     * @param parts the aggregates
     * @param command the request id, fingerprint and metadata
     * @param decide reads each {@link #state}, and calls {@link #emit}; it has no other effects
     * @return the commit position; each part has its own {@link #snapshot}
     */
    public static ExecutedAll executeAll(
            KimberliteClient client,
            List<? extends AnyPart> parts,
            CommandOptions command,
            Runnable decide) {
        if (command.expectedVersion != null) {
            throw new InvalidArgumentException(
                    "withExpectedVersion is only for one aggregate; set the version on each part");
        }
        List<AggregatePart<?, ?>> all = new ArrayList<>();
        for (AnyPart part : parts) {
            all.add(part.inner());
        }
        return new Command(all, command).run(client, Objects.requireNonNull(decide, "decide"));
    }

    /**
     * Makes the command fail with {@link OffsetMismatchException} if this part has changed.
     *
     * @param version the {@link Snapshot#version} that its state must still have
     * @return this part
     */
    public AggregatePart<S, E> expectedVersion(long version) {
        numbers[FLAGS] |= Abi.PART_EXPECT_VERSION;
        numbers[EXPECTED_VERSION] = version;
        return this;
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
     * @throws InvalidArgumentException unless the part is in the list of the deciding command
     */
    public void emit(E event) {
        checkDeciding();
        decision.add(event);
    }

    /**
     * Adds events to the decision, as {@link #emit} does.
     *
     * @param values the events
     */
    public void emitAll(Collection<? extends E> values) {
        checkDeciding();
        decision.addAll(Objects.requireNonNull(values, "values"));
    }

    /**
     * Returns the state after the command.
     *
     * @return the snapshot
     * @throws InvalidArgumentException unless the command has succeeded
     */
    public Snapshot<S> snapshot() {
        if (stage != Stage.COMPLETE) {
            throw new InvalidArgumentException("the part's command has not succeeded");
        }
        return new Snapshot<>(
                state,
                id.stream,
                id.streamName,
                id.subject,
                numbers[RESUME_OFFSET],
                numbers[POSITION],
                numbers[EVENT_COUNT],
                numbers[LAST_OFFSET],
                numbers[LAST_TIMESTAMP_NS],
                numbers[VERSION],
                has(Abi.PART_WHOLE));
    }

    @Override
    AggregatePart<?, ?> inner() {
        return this;
    }

    void makeAppendOnly() {
        numbers[FLAGS] |= Abi.PART_APPEND_ONLY;
    }

    /** Joins a command, and adds the part's strings to its text. */
    void start(Command command) {
        if (stage != Stage.UNUSED) {
            throw new InvalidArgumentException(
                    "the part has been used; call part for each command");
        }
        stage = Stage.RUNNING;
        if (id.stream == null) {
            numbers[STREAM_NAME_LEN] = command.addText(Text.utf8(id.streamName, "stream"));
        } else {
            numbers[STREAM_ID] = id.stream.value();
        }
        if (id.subject != null) {
            numbers[SUBJECT_LEN] = command.addText(Text.utf8(id.subject, "subject"));
        }
        for (String type : aggregate.summaryTypes) {
            numbers[SUMMARY_TYPES_LEN] += command.addText(Text.utf8(type + "\0", "summaryType"));
        }
        numbers[MAX_ATTEMPTS] = aggregate.maxAttempts;
        if (aggregate.skipRemoved) {
            numbers[FLAGS] |= Abi.PART_SKIP_REMOVED;
        }
        if (aggregate.createStream != null) {
            numbers[FLAGS] |= Abi.PART_CREATE_STREAM;
            numbers[CREATE_STREAM] = aggregate.createStream.number();
        }
    }

    /** Applies the part's share of a step's page. */
    void applyStep(List<Event> events, boolean isCommitted) {
        if (hasNewEvents && !isCommitted && hasStored) {
            state = aggregate.copy.apply(stored);
        }
        hasNewEvents = false;
        decision.clear();
        if (has(Abi.PART_RESET) || !events.isEmpty()) {
            hasStored = false;
        }
        if (has(Abi.PART_RESET)) {
            state = aggregate.initial.get();
        }
        for (Event event : events) {
            Optional<E> value = aggregate.codec.decode(event, numbers[STREAM_ID]);
            if (value.isPresent()) {
                state = aggregate.evolve.apply(state, value.get());
            }
        }
    }

    /** Applies the emitted events to the state, and returns them for the append. */
    List<NewEvent> applyDecision() {
        List<Encoded<E>> encoded = decision.stream().map(aggregate.codec::roundTrip).toList();
        if (!encoded.isEmpty() && !has(Abi.PART_APPEND_ONLY)) {
            if (aggregate.copy == null) {
                numbers[FLAGS] |= Abi.PART_MODIFIED;
            } else if (!hasStored) {
                stored = aggregate.copy.apply(state);
                hasStored = true;
            }
            hasNewEvents = true;
            for (Encoded<E> one : encoded) {
                state = aggregate.evolve.apply(state, one.decoded());
            }
        }
        return encoded.stream().map(Encoded::event).toList();
    }

    private boolean has(long flag) {
        return (numbers[FLAGS] & flag) != 0;
    }

    private void checkDeciding() {
        if (stage != Stage.DECIDING) {
            throw new InvalidArgumentException(
                    "emit was called on a part that is not in the command's list, or outside its"
                            + " decision");
        }
    }
}

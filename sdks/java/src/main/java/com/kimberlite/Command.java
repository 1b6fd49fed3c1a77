package com.kimberlite;

import com.kimberlite.AggregatePart.Stage;

import java.io.ByteArrayOutputStream;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** The loop over the library's step, which runs every load and command of an aggregate. */
final class Command {
    // The indexes of the fields of a KmbCommand.
    private static final int FLAGS = 0;
    private static final int AS_OF = 1;
    private static final int ATTRIBUTES = 2;
    private static final int REQUEST_ID_LEN = 3;
    private static final int FINGERPRINT_LEN = 4;
    private static final int TRACEPARENT_LEN = 5;
    private static final int COMMIT_POSITION = 7;
    private static final int NUMBERS = 9;

    /** The command's fields, followed by those of each part. */
    final long[] numbers;

    private final List<AggregatePart<?, ?>> parts;
    private final CommandOptions options;

    /** All strings except the traceparent, in the order of kmb_command_step. */
    private final ByteArrayOutputStream text = new ByteArrayOutputStream();

    Command(List<AggregatePart<?, ?>> parts, CommandOptions options) {
        this.parts = parts;
        this.options = options;
        numbers = new long[startOf(parts.size())];
        if (options.requestId != null) {
            numbers[REQUEST_ID_LEN] = addText(options.requestId);
        }
        if (options.fingerprint != null) {
            numbers[FLAGS] |= Abi.COMMAND_HAS_FINGERPRINT;
            numbers[FINGERPRINT_LEN] = addText(options.fingerprint);
        }
    }

    /** Runs a command that only loads a part. {@code asOfFlag} is 0 for the present. */
    static <S> Snapshot<S> load(
            KimberliteClient client, AggregatePart<S, ?> part, int asOfFlag, long asOf) {
        Command command = new Command(List.of(part), CommandOptions.DEFAULT);
        command.numbers[FLAGS] |= Abi.COMMAND_LOAD_ONLY | asOfFlag;
        command.numbers[AS_OF] = asOf;
        command.run(client, () -> {});
        return part.snapshot();
    }

    ExecutedAll run(KimberliteClient client, Runnable decide) {
        parts.forEach(part -> part.start(this));
        while (!has(Abi.COMMAND_DONE)) {
            if (has(Abi.COMMAND_DECIDE)) {
                decideAndStep(client, decide);
            } else {
                step(client, List.of());
            }
            if (!has(Abi.COMMAND_DONE)) {
                // An embedded database responds too quickly for a call to notice an interrupt.
                Waiting.checkInterrupt();
            }
        }
        setStage(Stage.COMPLETE);
        return new ExecutedAll(numbers[COMMIT_POSITION], has(Abi.COMMAND_REPEATED));
    }

    /** Adds a string to the text, and returns its length. */
    int addText(byte[] value) {
        text.writeBytes(value);
        return value.length;
    }

    /** Returns the stream for a span: that of the only part, or 0. */
    long stream() {
        return parts.size() == 1 ? parts.getFirst().numbers[AggregatePart.STREAM_ID] : 0;
    }

    /** Sets the fields that differ between steps, and returns the step's text. */
    byte[] prepareStep(int attributes, String traceparent) {
        byte[] context = Text.utf8(traceparent == null ? "" : traceparent, "traceparent");
        numbers[ATTRIBUTES] = attributes;
        numbers[TRACEPARENT_LEN] = context.length;
        byte[] all = Arrays.copyOf(text.toByteArray(), text.size() + context.length);
        System.arraycopy(context, 0, all, text.size(), context.length);
        return all;
    }

    private void decideAndStep(KimberliteClient client, Runnable decide) {
        List<NewEvent> events;
        try {
            events = decide(decide);
        } catch (CallCancelledException e) {
            throw e;
        } catch (Exception e) {
            // This includes the checked exceptions that a decision in Kotlin may throw. The failure
            // stands only if the library confirms that its states were current.
            decline(client);
            if (has(Abi.COMMAND_DECLINED)) {
                throw e;
            }
            return;
        }
        if (events.isEmpty()) {
            decline(client);
        } else {
            step(client, events);
        }
    }

    private void decline(KimberliteClient client) {
        if (has(Abi.COMMAND_CURRENT)) {
            numbers[FLAGS] |= Abi.COMMAND_DONE | Abi.COMMAND_DECLINED;
        } else {
            step(client, List.of());
        }
    }

    /** Returns the events of all parts, in their order. */
    private List<NewEvent> decide(Runnable decide) {
        setStage(Stage.DECIDING);
        try {
            decide.run();
        } finally {
            setStage(Stage.RUNNING);
        }
        List<NewEvent> all = new ArrayList<>();
        int[] counts = new int[parts.size()];
        for (int i = 0; i < counts.length; i++) {
            List<NewEvent> events = parts.get(i).applyDecision();
            events.forEach(event -> all.add(options.applyTo(event)));
            counts[i] = events.size();
        }
        for (int i = 0; i < counts.length; i++) {
            parts.get(i).numbers[AggregatePart.NEW_EVENTS] = counts[i];
        }
        return all;
    }

    private void step(KimberliteClient client, List<NewEvent> events) {
        for (int i = 0; i < parts.size(); i++) {
            System.arraycopy(parts.get(i).numbers, 0, numbers, startOf(i), AggregatePart.NUMBERS);
        }
        List<Event> page = client.operations().commandStep(this, Batch.ofEvents(events));
        int first = 0;
        for (int i = 0; i < parts.size(); i++) {
            AggregatePart<?, ?> part = parts.get(i);
            System.arraycopy(numbers, startOf(i), part.numbers, 0, AggregatePart.NUMBERS);
            int end = first + (int) part.numbers[AggregatePart.PAGE_EVENTS];
            part.applyStep(page.subList(first, end), has(Abi.COMMAND_COMMITTED));
            first = end;
        }
    }

    private static int startOf(int part) {
        return NUMBERS + part * AggregatePart.NUMBERS;
    }

    private void setStage(Stage stage) {
        parts.forEach(part -> part.stage = stage);
    }

    private boolean has(long flag) {
        return (numbers[FLAGS] & flag) != 0;
    }
}

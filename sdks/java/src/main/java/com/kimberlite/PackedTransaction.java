package com.kimberlite;

import java.nio.LongBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** The appends and conditions of a transaction, packed for the library. */
final class PackedTransaction {
    private static final int PART_NUMBERS = 3;
    private static final int RESULT_NUMBERS = 3;

    /** A stream, an offset and a count for each append, then for each condition. */
    final long[] parts;

    final int appendCount;
    final int unchangedCount;

    /** The events of all appends in turn. */
    final Batch batch;

    /** The option {@code streamNames} has one line for each append, which is empty for an id. */
    private final StringBuilder lines = new StringBuilder();

    PackedTransaction(List<StreamAppend> appends, List<StreamOffset> unchanged) {
        // The library reads as many events as the parts count, so the lists must not change.
        List<StreamAppend> all = List.copyOf(appends);
        List<StreamOffset> conditions = List.copyOf(unchanged);
        appendCount = all.size();
        unchangedCount = conditions.size();
        LongBuffer numbers = LongBuffer.allocate(PART_NUMBERS * (appendCount + unchangedCount));
        List<NewEvent> events = new ArrayList<>();
        for (StreamAppend append : all) {
            numbers.put(append.stream.value()).put(append.expectedOffset).put(append.events.size());
            events.addAll(append.events);
            lines.append(append.streamName == null ? "" : "=" + append.streamName).append('\n');
        }
        for (StreamOffset condition : conditions) {
            numbers.put(condition.stream().value()).put(condition.offset()).put(0);
        }
        parts = numbers.array();
        batch = Batch.ofEvents(events);
    }

    /** Adds the stream names to the options. Conditions have only ids, so their lines are empty. */
    AppendOptions named(AppendOptions options) {
        boolean hasNames = lines.length() > appendCount;
        if (!hasNames) {
            return options;
        }
        return options.withStreamNames(
                lines + "\n".repeat(unchangedCount + options.conditions.size()));
    }

    TransactResult result(Completion completion, AppendOptions options) {
        long[] numbers = new long[RESULT_NUMBERS + appendCount];
        Native.transacted(completion.result(), numbers);
        List<Long> firstOffsets = Arrays.stream(numbers).skip(RESULT_NUMBERS).boxed().toList();
        options.report(numbers[2]);
        return new TransactResult(firstOffsets, numbers[1], numbers[0]);
    }
}

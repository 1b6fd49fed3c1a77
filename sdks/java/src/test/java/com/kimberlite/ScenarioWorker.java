package com.kimberlite;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** The step {@code consume} of scenarios. */
final class ScenarioWorker {
    private final List<Object> offsets = new ArrayList<>();
    private final List<Object> removed = new ArrayList<>();
    private final List<Object> failing = new ArrayList<>();
    private long left;

    Map<String, Object> run(KimberliteClient client, ScenarioArguments arguments) {
        String name = arguments.text("name");
        left = arguments.number("wanted", 1);
        failing.addAll(arguments.list("fail_offsets", List.of()));
        ConsumeOptions options =
                ConsumeOptions.DEFAULT
                        .withFilter(EventFilter.ALL.withPrefix(arguments.text("prefix", "")))
                        .withPartitions(arguments.number("partitions", 0))
                        .withMaxAttempts(arguments.number("max_attempts", 0))
                        .withBackoff(Duration.ofMillis(arguments.number("backoff_ms", 0)))
                        .withMaxBackoff(Duration.ofMillis(arguments.number("max_backoff_ms", 0)));
        if (arguments.flag("removals")) {
            options = options.withOnRemoval(this::forget);
        }
        arguments.done();
        try {
            client.consume(name, options, this::handle);
        } finally {
            Thread.interrupted();
        }
        return Map.of("offsets", offsets, "removed_offsets", removed);
    }

    private void count() {
        if (--left == 0) {
            Thread.currentThread().interrupt();
        }
    }

    private void handle(Event event) {
        count();
        Object offset = ScenarioValues.unsigned(event.offset());
        offsets.add(offset);
        if (failing.remove(offset)) {
            throw new IllegalStateException("the scenario fails this call");
        }
    }

    private void forget(RemovalNotice notice) {
        count();
        for (EventRange range : notice.ranges()) {
            for (long offset = range.firstOffset(); offset < range.endOffset(); offset++) {
                removed.add(ScenarioValues.unsigned(offset));
            }
        }
    }
}

package com.kimberlite;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.kimberlite.ScenarioValues.ScenarioException;

import java.io.IOException;
import java.io.Reader;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Executes test-fixtures/scenarios.yaml, rendered as JSON, through this SDK;
 * test-fixtures/README.md explains the language. Its arguments are the file and, for the client of
 * futures, {@code --async}.
 */
final class ScenarioRunner {
    private static final String EXPECTED = "expected_";

    /** The results for one backend. */
    private static final class Counts {
        int executed;
        int steps;
        int checks;
        int failed;
    }

    private final Counts counts;
    private final ScenarioValues values = new ScenarioValues();
    private final ScenarioOperations operations;
    private String position = "before the first step";

    private ScenarioRunner(Counts counts, ScenarioOperations operations) {
        this.counts = counts;
        this.operations = operations;
    }

    /** Runs every scenario of a file; the exit code is 0 if none failed. */
    public static void main(String[] arguments) throws IOException {
        boolean async = List.of(arguments).contains("--async");
        JsonObject file;
        try (Reader reader = Files.newBufferedReader(Path.of(arguments[0]))) {
            file = JsonParser.parseReader(reader).getAsJsonObject();
        }
        if (!file.keySet().equals(Set.of("scenarios"))) {
            System.err.println(arguments[0] + ": it must only have the key scenarios");
            System.exit(2);
        }
        Map<String, Counts> backends = new LinkedHashMap<>();
        for (JsonElement scenario : file.getAsJsonArray("scenarios")) {
            JsonObject one = scenario.getAsJsonObject();
            String backend = one.get("backend").getAsString();
            Counts counts = backends.computeIfAbsent(backend, name -> new Counts());
            try (ScenarioOperations operations = new ScenarioOperations(async)) {
                new ScenarioRunner(counts, operations).run(one, backend);
            }
        }
        backends.forEach(
                (backend, counts) ->
                        System.out.printf(
                                "scenarios %s: %d executed, %d steps, %d checks, %d failed%n",
                                backend,
                                counts.executed,
                                counts.steps,
                                counts.checks,
                                counts.failed));
        boolean passed = backends.values().stream().allMatch(counts -> counts.failed == 0);
        System.exit(passed && !backends.isEmpty() ? 0 : 1);
    }

    private void run(JsonObject scenario, String backend) {
        counts.executed++;
        try {
            for (String key : scenario.keySet()) {
                if (!Set.of("name", "backend", "steps").contains(key)) {
                    throw new ScenarioException("there is no key " + key + " in a scenario");
                }
            }
            int index = 0;
            for (JsonElement element : scenario.getAsJsonArray("steps")) {
                index++;
                counts.steps++;
                position = "step " + index;
                Map<String, JsonElement> step = element.getAsJsonObject().asMap();
                if (step.size() != 1) {
                    throw new ScenarioException("it must have exactly one operation");
                }
                String operation = step.keySet().iterator().next();
                position += " " + operation;
                step(operation, step.get(operation).getAsJsonObject().asMap());
            }
        } catch (RuntimeException e) {
            // Whatever a scenario meets fails it alone.
            counts.failed++;
            String name = scenario.get("name").getAsString();
            String text = e instanceof ScenarioException ? e.getMessage() : e.toString();
            System.out.printf("FAIL %s %s: %s: %s%n", backend, name, position, text);
        }
    }

    private void step(String operation, Map<String, JsonElement> keys) {
        ScenarioArguments arguments = new ScenarioArguments(values);
        Map<String, Object> expectations = new LinkedHashMap<>();
        Map<String, String> saves = new LinkedHashMap<>();
        keys.forEach(
                (key, value) -> {
                    // The only argument whose name begins like that of an expectation.
                    boolean argument =
                            key.equals("expected_offset") && operation.startsWith("append");
                    if (key.startsWith("save_")) {
                        saves.put(key.substring("save_".length()), value.getAsString());
                    } else if (key.startsWith(EXPECTED) && !argument) {
                        expectations.put(key.substring(EXPECTED.length()), values.plain(value));
                    } else {
                        arguments.put(key, value);
                    }
                });
        Map<String, Object> result = result(operation, arguments);
        if (result.containsKey("error") && !expectations.containsKey("error")) {
            throw new ScenarioException(
                    "failed with " + result.get("error") + ": " + result.get("error_detail"));
        }
        if (!result.containsKey("error") && expectations.containsKey("error")) {
            throw new ScenarioException("succeeded, not " + expectations.get("error"));
        }
        expectations.forEach(
                (field, expected) -> {
                    counts.checks++;
                    compare(field, expected, result);
                });
        saves.forEach(
                (field, name) -> {
                    if (!result.containsKey(field)) {
                        throw new ScenarioException("there is no " + field + " to save");
                    }
                    values.save(name, result.get(field));
                });
    }

    private Map<String, Object> result(String operation, ScenarioArguments arguments) {
        try {
            return operations.run(operation, arguments);
        } catch (KimberliteException e) {
            return Map.of(
                    "error",
                    e.errorName(),
                    "error_detail",
                    e.detail(),
                    "error_reason",
                    ScenarioValues.unsigned(numberOf(e.reason())),
                    "error_stream_id",
                    ScenarioValues.unsigned(e.streamId().map(StreamId::value).orElse(0L)),
                    "error_retryable",
                    e.retryable());
        }
    }

    private static int numberOf(ErrorReason reason) {
        int number = 0;
        while (ErrorReason.of(number) != reason) {
            number++;
        }
        return number;
    }

    private static void compare(String field, Object expected, Map<String, Object> result) {
        Object actual;
        boolean fits;
        if (field.endsWith("_contains")) {
            actual = result.get(field.substring(0, field.length() - "_contains".length()));
            fits =
                    actual instanceof List<?> list
                            ? list.contains(expected)
                            : actual instanceof String text
                                    && expected instanceof String part
                                    && text.contains(part);
        } else if (field.endsWith("_at_least")) {
            actual = result.get(field.substring(0, field.length() - "_at_least".length()));
            fits =
                    actual instanceof BigInteger number
                            && expected instanceof BigInteger least
                            && number.compareTo(least) >= 0;
        } else {
            actual = result.get(field);
            fits = result.containsKey(field) && java.util.Objects.equals(expected, actual);
        }
        if (!fits) {
            throw new ScenarioException(
                    String.format("expected_%s: %s does not fit %s", field, expected, actual));
        }
    }
}

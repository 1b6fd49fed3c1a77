package com.kimberlite;

import com.google.gson.JsonElement;
import com.kimberlite.ScenarioValues.ScenarioException;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiFunction;
import java.util.function.Function;

/**
 * The arguments of a step. An operation takes those that it knows; any remaining argument is an
 * error.
 */
final class ScenarioArguments {
    private final ScenarioValues values;
    private final Map<String, JsonElement> left = new LinkedHashMap<>();

    ScenarioArguments(ScenarioValues values) {
        this.values = values;
    }

    void put(String key, JsonElement value) {
        left.put(key, value);
    }

    boolean has(String key) {
        return left.containsKey(key);
    }

    /** Fails if an argument was not taken; call it before the client. */
    void done() {
        if (!left.isEmpty()) {
            throw new ScenarioException("it takes no " + left.keySet().iterator().next());
        }
    }

    /** Takes an argument, or returns the default if it is missing. */
    Object take(String key, Object otherwise) {
        JsonElement value = left.remove(key);
        return value == null ? otherwise : values.plain(value);
    }

    private Object need(String key) {
        if (!left.containsKey(key)) {
            throw new ScenarioException("it needs " + key);
        }
        return take(key, null);
    }

    String text(String key) {
        return String.valueOf(need(key));
    }

    String text(String key, String otherwise) {
        Object value = take(key, otherwise);
        return value == null ? null : String.valueOf(value);
    }

    Object any(String key) {
        return need(key);
    }

    /** Takes a 64-bit number, signed or unsigned. */
    long number(String key) {
        return number(need(key), key);
    }

    long number(String key, long otherwise) {
        return number(take(key, BigInteger.valueOf(otherwise)), key);
    }

    static long number(Object value, String what) {
        if (value instanceof BigInteger number && number.bitLength() <= Long.SIZE) {
            return number.longValue();
        }
        throw new ScenarioException(what + " is not a 64-bit number: " + value);
    }

    boolean flag(String key) {
        return (Boolean) take(key, false);
    }

    /** Takes the options of a read, whose page size has the given key. */
    ReadOptions readOptions(String pageSize, boolean alwaysFiltered) {
        ReadOptions options =
                ScenarioGeneratedOptions.read(this)
                        .withFromOffset(number("from_offset", 0))
                        .withMaxEvents(number(pageSize, Abi.READ_EVENTS))
                        .withMaxBytes(number("max_bytes", 0));
        EventFilter filter = filter();
        return alwaysFiltered || !filter.equals(EventFilter.ALL)
                ? options.withFilter(filter)
                : options;
    }

    /** Takes the options that every kind of subscription has. */
    SubscribeOptions subscribeOptions() {
        return ScenarioGeneratedOptions.subscribe(this);
    }

    /** Takes the options of an append or a transaction. */
    AppendOptions appendOptions(Function<Object, StreamId> stream) {
        List<?> offsets = list("condition_offsets", List.of());
        List<?> streams = list("condition_streams", List.of());
        List<SubjectCondition> conditions = new ArrayList<>();
        for (Object subject : list("condition_subjects", List.of())) {
            int i = conditions.size();
            long offset = number(offsets.get(i), "condition_offsets");
            StreamId id = i < streams.size() ? stream.apply(streams.get(i)) : null;
            conditions.add(new SubjectCondition((String) subject, offset, id));
        }
        AppendOptions options = ScenarioGeneratedOptions.append(this).withConditions(conditions);
        if (left.containsKey("producer_id")) {
            options = options.withKey(new AppendKey(number("producer_id"), number("sequence")));
        }
        Object at = take("expected_offset", null);
        return at == null ? options : options.withExpectedOffset(number(at, "expected_offset"));
    }

    List<?> list(String key) {
        return (List<?>) need(key);
    }

    List<?> list(String key, List<?> otherwise) {
        return (List<?>) take(key, otherwise);
    }

    /** Takes events, each as bytes. */
    List<byte[]> events() {
        return list("events").stream()
                .map(event -> ScenarioValues.data((ByteBuffer) event))
                .toList();
    }

    /** Takes the lists of attributes, and gives them to events. */
    List<NewEvent> withAttributes(List<byte[]> data) {
        List<NewEvent> events = new ArrayList<>(data.stream().map(NewEvent::of).toList());
        give(events, "types", (event, value) -> event.withType((String) value));
        give(events, "subjects", (event, value) -> event.withSubject((String) value));
        give(events, "event_ids", (event, value) -> event.withEventId((String) value));
        give(events, "times", (event, value) -> event.withTimeNs(number(value, "times")));
        give(events, "metadata", (event, value) -> event.withMetadata((String) value));
        return events;
    }

    private void give(
            List<NewEvent> events, String key, BiFunction<NewEvent, Object, NewEvent> with) {
        List<?> list = list(key, List.of());
        for (int i = 0; i < list.size(); i++) {
            if (list.get(i) != null) {
                events.set(i, with.apply(events.get(i), list.get(i)));
            }
        }
    }

    /** Takes the types and subjects of a filter; {@link EventFilter#ALL} if there are none. */
    EventFilter filter() {
        EventFilter filter = EventFilter.ALL;
        if (left.containsKey("with_types")) {
            filter = filter.withTypes(texts("with_types"));
        }
        return left.containsKey("with_subjects")
                ? filter.withSubjects(texts("with_subjects"))
                : filter;
    }

    private List<String> texts(String key) {
        return list(key).stream().map(String.class::cast).toList();
    }

    /** Takes a map with any keys. */
    Map<String, Object> map(String key) {
        JsonElement json = left.remove(key);
        if (json == null) {
            throw new ScenarioException("it needs " + key);
        }
        Map<String, Object> map = new LinkedHashMap<>();
        json.getAsJsonObject().asMap().forEach((name, value) -> map.put(name, values.plain(value)));
        return map;
    }
}

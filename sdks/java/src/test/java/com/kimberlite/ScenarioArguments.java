package com.kimberlite;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HexFormat;
import java.util.List;
import java.util.function.Function;

/** The arguments of a call of the scenario driver, or a record among them. */
record ScenarioArguments(JsonObject json) {
    boolean has(String key) {
        return json.has(key);
    }

    boolean flag(String key) {
        return has(key) && json.get(key).getAsBoolean();
    }

    String text(String key) {
        return has(key) ? json.get(key).getAsString() : null;
    }

    long number(String key) {
        return json.get(key).getAsLong();
    }

    Duration duration(String key) {
        return Duration.ofMillis(number(key));
    }

    StreamId stream(String key) {
        return has(key) ? new StreamId(number(key)) : null;
    }

    DataClass dataClass(String key) {
        return dataClass(json.get(key));
    }

    /** Returns null for an unknown number. */
    private static DataClass dataClass(JsonElement number) {
        DataClass[] all = DataClass.values();
        return number.getAsInt() < all.length ? all[number.getAsInt()] : null;
    }

    ScenarioArguments object(String key) {
        return new ScenarioArguments(json.getAsJsonObject(key));
    }

    <T> List<T> list(String key, Function<JsonElement, T> convert) {
        return json.getAsJsonArray(key).asList().stream().map(convert).toList();
    }

    List<String> texts(String key) {
        return list(key, JsonElement::getAsString);
    }

    List<Long> numbers(String key) {
        return list(key, JsonElement::getAsLong);
    }

    <T> List<T> records(String key, Function<ScenarioArguments, T> convert) {
        return list(key, one -> convert.apply(new ScenarioArguments(one.getAsJsonObject())));
    }

    /** Converts a SQL parameter, a client's option or an event's data. */
    static Object value(JsonElement value) {
        if (value instanceof JsonPrimitive plain) {
            return plain.isNumber()
                    ? (Object) plain.getAsLong()
                    : plain.isBoolean() ? (Object) plain.getAsBoolean() : plain.getAsString();
        } else if (value.isJsonNull()) {
            return null;
        }
        var form = new ScenarioArguments(value.getAsJsonObject());
        if (form.has("float")) {
            return Double.valueOf(form.text("float"));
        }
        String unit = new String(HexFormat.of().parseHex(form.text("hex")), ISO_8859_1);
        return unit.repeat((int) form.number("times")).getBytes(ISO_8859_1);
    }

    List<NewEvent> events() {
        List<NewEvent> events = new ArrayList<>();
        for (ScenarioArguments one : records("events", Function.identity())) {
            NewEvent e = NewEvent.of((byte[]) value(one.json.get("data")));
            e = one.has("type") ? e.withType(one.text("type")) : e;
            e = one.has("subject") ? e.withSubject(one.text("subject")) : e;
            e = one.has("event_id") ? e.withEventId(one.text("event_id")) : e;
            e = one.has("time_ns") ? e.withTimeNs(one.number("time_ns")) : e;
            e = one.has("metadata") ? e.withMetadata(one.text("metadata")) : e;
            events.addAll(Collections.nCopies((int) one.number("copies"), e));
        }
        return events;
    }

    EventFilter filter() {
        ScenarioArguments given = object("filter");
        EventFilter filter = EventFilter.ALL;
        if (given.has("prefix")) {
            filter = filter.withPrefix(given.text("prefix"));
        }
        if (given.has("types")) {
            filter = filter.withTypes(given.list("types", JsonElement::getAsString));
        }
        if (given.has("subjects")) {
            filter = filter.withSubjects(given.list("subjects", JsonElement::getAsString));
        }
        return given.has("data_classes")
                ? filter.withDataClasses(given.list("data_classes", ScenarioArguments::dataClass))
                : filter;
    }

    ReadOptions readOptions() {
        ReadOptions options =
                ScenarioGeneratedOptions.read(this)
                        .withFromOffset(number("from_offset"))
                        .withMaxEvents(number("max_events"))
                        .withMaxBytes(number("max_bytes"));
        return has("filter") ? options.withFilter(filter()) : options;
    }

    SubscribeOptions subscribeOptions() {
        SubscribeOptions options = ScenarioGeneratedOptions.subscribe(this);
        options = has("filter") ? options.withFilter(filter()) : options;
        if (has("stream")) {
            return options.withFromOffset(number("from_offset"));
        }
        var from = new Place(number("from_position"), stream("from_stream"), number("from_offset"));
        return options.withFrom(flag("from_now") ? Place.NOW : from);
    }

    AppendOptions appendOptions(RepeatReport report) {
        AppendOptions options =
                ScenarioGeneratedOptions.append(this)
                        .withConditions(records("conditions", ScenarioArguments::condition))
                        .withRepeatReport(report);
        if (has("producer_id")) {
            options = options.withKey(new AppendKey(number("producer_id"), number("sequence")));
        }
        return has("expected_offset")
                ? options.withExpectedOffset(number("expected_offset"))
                : options;
    }

    private SubjectCondition condition() {
        return new SubjectCondition(text("subject"), number("offset"), stream("stream"));
    }

    StreamAppend streamAppend() {
        StreamAppend append =
                has("stream_name")
                        ? StreamAppend.ofEvents(text("stream_name"), events())
                        : StreamAppend.ofEvents(stream("stream"), events());
        return has("expected_offset") ? append.at(number("expected_offset")) : append;
    }
}

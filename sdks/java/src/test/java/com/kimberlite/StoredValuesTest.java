package com.kimberlite;

import static com.kimberlite.RoundTripTest.MAPPER;
import static com.kimberlite.RoundTripTest.MAPPER3;
import static com.kimberlite.RoundTripTest.RECORDS;
import static com.kimberlite.RoundTripTest.decode;
import static com.kimberlite.RoundTripTest.encode;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonValue;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.google.gson.JsonObject;
import com.kimberlite.EventCodecTest.Tier;

import org.junit.jupiter.api.Test;

import java.io.IOException;
import java.lang.reflect.RecordComponent;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.stream.Stream;

/** A parameter finds each value that a codec stored, and a typed row reads it. */
class StoredValuesTest {
    @SuppressWarnings("ArrayRecordComponent")
    record Sampled(
            Tier tier,
            UUID uuid,
            Instant at,
            LocalDate day,
            LocalTime clock,
            Duration pause,
            BigDecimal price,
            boolean active,
            long count,
            double ratio,
            String label,
            byte[] raw) {}

    @SuppressWarnings("ArrayRecordComponent")
    record SampledRow(
            Tier tier,
            UUID uuid,
            Instant at,
            LocalDate day,
            LocalTime clock,
            Duration pause,
            BigDecimal price,
            boolean active,
            long count,
            double ratio,
            String label,
            byte[] raw) {}

    private static JsonObject cases() throws IOException {
        return OptionalFieldCases.fixture("stored_values");
    }

    private static List<Object> ids(KimberliteClient client, String sql, Object value) {
        return client.query(sql, List.of(value)).stream().map(row -> row.get(0)).toList();
    }

    private static String column(RecordComponent field) {
        String value = field.getType() == byte[].class ? "unbase64(data ->> 'K')" : "data ->> 'K'";
        return (value + " AS \"K\"").replace("K", field.getName());
    }

    /** Checks two events that differ in every field. Without a row type, it only finds them. */
    private static void check(
            EventFormat format, List<? extends Record> events, Class<? extends Record> rowType)
            throws Exception {
        JsonObject cases = cases();
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            StreamId stream = client.createStream("samples", DataClass.NON_PHI);
            events.forEach(event -> client.append(stream, NewEvent.of(encode(format, event))));
            RecordComponent[] fields = events.get(0).getClass().getRecordComponents();
            List<String> columns = Stream.of(fields).map(StoredValuesTest::column).toList();
            String read =
                    cases.get("read")
                            .getAsString()
                            .replace("data ->> 'KEY' AS value", String.join(", ", columns));
            for (int id = 0; id < 2; id++) {
                List<Object> values = new ArrayList<>();
                for (RecordComponent field : fields) {
                    Object value = field.getAccessor().invoke(events.get(id));
                    values.add(value);
                    String find = cases.get("find").getAsString().replace("KEY", field.getName());
                    String exclude =
                            cases.get("exclude").getAsString().replace("KEY", field.getName());
                    assertEquals(List.of((long) id), ids(client, find, value), find);
                    assertEquals(List.of(1L - id), ids(client, exclude, value), exclude);
                }
                if (rowType != null) {
                    Record row = client.query(read, List.of(), rowType).get(id);
                    List<Object> found = new ArrayList<>();
                    for (RecordComponent field : rowType.getRecordComponents()) {
                        found.add(field.getAccessor().invoke(row));
                    }
                    assertArrayEquals(values.toArray(), found.toArray());
                }
            }
        }
    }

    /** Every format gives the results that all SDKs share. */
    @Test
    void passesTheSharedCases() throws Exception {
        for (EventFormat format : List.of(RECORDS, MAPPER, MAPPER3)) {
            // A record cannot have a component called wait.
            List<Sampled> events =
                    cases().getAsJsonArray("events").asList().stream()
                            .map(json -> json.getAsString().replace("\"wait\"", "\"pause\""))
                            .map(json -> decode(format, Sampled.class, json))
                            .toList();
            check(format, events, SampledRow.class);
        }
    }

    record Zoned(OffsetDateTime at) {}

    record Small(float weight) {}

    enum Level {
        @JsonProperty("HIGH")
        LOW,
        @JsonProperty("top")
        HIGH
    }

    enum Code {
        FIRST,
        SECOND;

        @JsonValue
        int number() {
            return this == FIRST ? 10 : 11;
        }
    }

    enum Ward {
        @JsonProperty("icu")
        INTENSIVE_CARE,
        SURGERY
    }

    record Renamed(Ward ward, Code code, Duration drift) {}

    record Overlapping(Level level) {}

    /** One parameter finds a value that the formats store differently. */
    @Test
    void findsEveryNotation() throws Exception {
        var events =
                List.of(
                        new Renamed(Ward.INTENSIVE_CARE, Code.FIRST, Duration.ofMillis(-1500)),
                        new Renamed(Ward.SURGERY, Code.SECOND, Duration.ofMillis(1500)));
        for (EventFormat format : List.of(RECORDS, MAPPER, MAPPER3)) {
            check(format, events, Renamed.class);
        }
        check(
                MAPPER,
                List.of(new Overlapping(Level.LOW), new Overlapping(Level.HIGH)),
                Overlapping.class);
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            String named = "SELECT :ward = 'INTENSIVE_CARE' AND :ward = 'icu' AND :count = 2";
            var params = Map.of("ward", Optional.of(Ward.INTENSIVE_CARE), "count", 2);
            assertTrue(client.query(named, params).get(0).getBoolean(0));
            String order = "SELECT data ->> 'a' < ? FROM (SELECT '{\"a\":\"PT10H\"}' AS data)";
            assertThrows(KimberliteException.class, () -> ids(client, order, Duration.ofHours(9)));
        }
    }

    enum Unit {
        MILLIGRAM,
        GRAM;

        @Override
        public String toString() {
            return this == GRAM ? "g" : "mg";
        }
    }

    record Dosed(Unit unit) {}

    @JsonFormat(shape = JsonFormat.Shape.NUMBER)
    enum Stage {
        OPEN,
        CLOSED
    }

    record Staged(Stage stage) {}

    /** A codec tells queries how its mapper writes an enum. Without one, nothing is guessed. */
    @Test
    void findsWhatTheMapperWrites() throws Exception {
        var mapper = new ObjectMapper().enable(SerializationFeature.WRITE_ENUMS_USING_TO_STRING);
        mapper.enable(DeserializationFeature.READ_ENUMS_USING_TO_STRING);
        var doses = List.of(new Dosed(Unit.MILLIGRAM), new Dosed(Unit.GRAM));
        check(JacksonFormat.of(mapper), doses, Dosed.class);
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            assertThrows(InvalidArgumentException.class, () -> ids(client, "SELECT ?", Stage.OPEN));
        }
        for (EventFormat format : List.of(MAPPER, MAPPER3)) {
            check(format, List.of(new Staged(Stage.OPEN), new Staged(Stage.CLOSED)), Staged.class);
        }
    }

    /** Types that only Java has follow the same rule. */
    @Test
    void findsOtherTypes() throws Exception {
        var times =
                Stream.of("2026-03-01T12:00+02:00", "2026-03-01T12:00:00.123456789Z")
                        .map(text -> new Zoned(OffsetDateTime.parse(text)))
                        .toList();
        for (EventFormat format : List.of(MAPPER, MAPPER3)) {
            check(format, times, Zoned.class);
            check(format, List.of(new Small(36.6f), new Small(0.1f)), null);
        }
    }
}

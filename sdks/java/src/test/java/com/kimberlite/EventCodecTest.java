package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import com.google.gson.Gson;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

import tools.jackson.databind.json.JsonMapper;

import java.io.File;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;

/** Records as events, with Jackson and with Gson. */
class EventCodecTest {
    enum Tier {
        basic,
        gold
    }

    record Owner(String name, List<String> tags) {}

    record Opened(UUID id, Instant at, BigDecimal limit, Tier tier, Owner owner, boolean active) {}

    record Deposited(long amount, Optional<String> note) {
        Deposited(long amount) {
            this(amount, Optional.empty());
        }
    }

    record DepositedV1(long euros) {}

    record DepositedV2(long cents) {}

    record Closed() {}

    record Nested(Map<String, Set<Integer>> named, double rate, OffsetDateTime at) {}

    static final ObjectMapper JSON =
            new ObjectMapper().enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS);
    static final EventCodec<Record> JACKSON =
            codec(EventFormat.records(JSON::readValue, JSON::writeValueAsString));
    private static final EventCodec<Record> GSON =
            codec(EventFormat.records(new Gson()::fromJson, new Gson()::toJson));

    static final ObjectMapper MODULES =
            new ObjectMapper().registerModules(new Jdk8Module(), new JavaTimeModule());
    private static final EventCodec<Record> MAPPER = codec(JacksonFormat.of(MODULES));
    private static final EventCodec<Record> MAPPER3 = codec(Jackson3Format.of(new JsonMapper()));

    private static EventCodec<Record> codec(EventFormat format) {
        return new EventCodec<Record>(format)
                .withType("opened", Opened.class)
                .withType("deposited", Deposited.class)
                .withType("closed", Closed.class)
                .withType("nested", Nested.class)
                .withUpcaster(
                        "deposited.v1", DepositedV1.class, v1 -> new Deposited(100 * v1.euros))
                .withUpcaster("deposited.v2", DepositedV2.class, v2 -> new Deposited(v2.cents))
                .withIgnored("viewed");
    }

    static Event event(String type, String data) {
        return Event.recorded(NewEvent.of(data).withType(type), 7, 0);
    }

    static <T extends KimberliteException> T rejected(Class<T> type, Executable call) {
        T failure = assertThrows(type, call);
        assertEquals("INVALID_ARGUMENT", failure.errorName());
        assertFalse(failure.toString().contains("SECRET"));
        assertNull(failure.getCause());
        return failure;
    }

    /** The codec gives the results that all SDKs share. */
    @Test
    void passesTheSharedCases() throws Exception {
        JsonNode fixture = JSON.readTree(new File("../../test-fixtures/typed-events.json"));
        for (JsonNode test : fixture.get("cases")) {
            Event event = event(test.get("type").textValue(), test.get("data").textValue());
            for (EventCodec<Record> codec : List.of(JACKSON, GSON, MAPPER, MAPPER3)) {
                if (test.has("error")) {
                    var failure = rejected(EventDecodeException.class, () -> codec.decode(event));
                    String reason = failure.reason().name().toLowerCase(Locale.ROOT);
                    assertEquals(test.get("error").textValue(), reason, test.toString());
                    assertEquals(event.type(), failure.eventType());
                    assertEquals(7, failure.offset());
                } else if (test.get("decoded").isNull()) {
                    assertEquals(Optional.empty(), codec.decode(event));
                } else {
                    NewEvent again = codec.encode(codec.decode(event).orElseThrow());
                    JsonNode data = JSON.readTree(again.text().replace(",\"note\":null", ""));
                    assertEquals(test.at("/decoded/type").textValue(), again.type().orElseThrow());
                    assertEquals(test.at("/decoded/data"), data);
                }
            }
        }
    }

    /** Values are checked at any depth, and integers are never rounded. */
    @Test
    void keepsValuesExact() {
        String json =
                "{\"at\":\"2026-03-01T12:00:00+02:00\",\"named\":{\"SECRET\":[9]},\"rate\":0.5}";
        assertEquals(
                json, JACKSON.encode(JACKSON.decode(event("nested", json)).orElseThrow()).text());
        for (String wrong : List.of("null", "[null]", "[2147483648]", "9")) {
            Event event = event("nested", json.replace("[9]", wrong));
            rejected(EventDecodeException.class, () -> JACKSON.decode(event));
        }
        Event large = event("deposited", "{\"amount\":9007199254740993}");
        assertEquals(Optional.of(new Deposited(9007199254740993L)), JACKSON.decode(large));
        rejected(EventDecodeException.class, () -> GSON.decode(large));
    }

    /** Values that would not decode, and conflicting definitions, are rejected. */
    @Test
    void rejectsMistakes() {
        List<Executable> mistakes =
                List.of(
                        () -> JACKSON.encode(new DepositedV1(1)),
                        () -> JACKSON.encode(new Deposited(1, Optional.of("SECRET\ud800"))),
                        () -> JACKSON.encode(new Nested(Map.of(), 0, null)),
                        () -> JACKSON.encode(new Nested(Map.of(), Double.NaN, OffsetDateTime.MIN)),
                        () -> JACKSON.withType("again", Closed.class),
                        () -> JACKSON.withType("", Owner.class),
                        () -> JACKSON.withIgnored("closed"));
        mistakes.forEach(mistake -> rejected(InvalidArgumentException.class, mistake));
        assertEquals(Optional.empty(), JACKSON.withIgnoreUnknown(true).decode(event("other", "")));
    }

    /** A constructed event equals a stored one. */
    @Test
    void recordedEventsMatchStoredOnes() {
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            StreamId stream = client.createStream("s", DataClass.NON_PHI);
            NewEvent plain = NewEvent.of("data");
            client.append(stream, plain, plain.withType("t").withTimeNs(-1).withMetadata("{}"));
            for (Event read : client.read(stream)) {
                assertEquals(
                        read, Event.recorded(read.toNewEvent(), read.offset(), read.timestampNs()));
            }
        }
    }
}

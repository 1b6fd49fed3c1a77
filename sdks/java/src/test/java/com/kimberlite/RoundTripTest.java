package com.kimberlite;

import static com.kimberlite.EventCodecTest.JSON;
import static com.kimberlite.EventCodecTest.MODULES;
import static com.kimberlite.EventCodecTest.event;
import static com.kimberlite.EventCodecTest.rejected;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIgnoreType;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.StringValue;

import org.junit.jupiter.api.Test;

import tools.jackson.databind.json.JsonMapper;

import java.io.IOException;
import java.lang.reflect.Field;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.UUID;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Every format either restores a value, or fails before it is written and names the field. */
class RoundTripTest {
    static final EventFormat RECORDS =
            EventFormat.records(JSON::readValue, JSON::writeValueAsString);
    static final EventFormat MAPPER = JacksonFormat.of(MODULES);
    static final EventFormat MAPPER3 = Jackson3Format.of(new JsonMapper());

    /** An application's own format, with Jackson's lenient defaults. */
    private static class Own implements EventFormat {
        @Override
        public byte[] write(Object value) throws IOException {
            return MODULES.writeValueAsBytes(value);
        }

        @Override
        public Object read(byte[] data, Class<?> type) throws IOException {
            return MODULES.readerFor(type)
                    .without(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                    .readValue(data);
        }
    }

    private static final EventFormat OWN = new Own();

    static EventCodec<Object> codec(EventFormat format, Class<?> type) {
        return new EventCodec<Object>(format).withType("t", type);
    }

    static String encode(EventFormat format, Object value) {
        return codec(format, value.getClass()).encode(value).text();
    }

    static <T> T decode(EventFormat format, Class<T> type, String json) {
        return type.cast(codec(format, type).decode(event("t", json)).orElseThrow());
    }

    static void failsAt(String path, EventFormat format, Object value) {
        String detail =
                rejected(InvalidArgumentException.class, () -> encode(format, value)).detail();
        assertTrue(detail.contains("encoded: " + path + ": "), detail);
    }

    static void unreadableAt(String path, EventFormat format, Class<?> type, String json) {
        String detail =
                rejected(EventDecodeException.class, () -> decode(format, type, json)).detail();
        assertTrue(detail.contains(": " + path + ": "), detail);
    }

    static class Animal {
        public String name = "SECRET";
    }

    static class Dog extends Animal {
        public int tricks = 3;
    }

    record Kennel(List<Animal> animals) {}

    /** Its equality hides the loss of a field without a getter. */
    static final class Entity {
        public long id;
        boolean withheld;

        @Override
        public boolean equals(Object other) {
            return other instanceof Entity entity && entity.id == id;
        }

        @Override
        public int hashCode() {
            return Long.hashCode(id);
        }
    }

    record Registry(Map<String, Entity> byName, Set<Entity> all) {}

    record Untyped(Map<String, Object> values) {}

    record Doubling(int amount) {
        Doubling {
            amount *= 2;
        }
    }

    @SuppressWarnings("serial")
    static final class Paged extends ArrayList<String> {
        int total;
    }

    record Listing(Paged names) {}

    record Noted(Optional<String> note) {}

    /** Losses that no serializer reports are found in any format, whatever equals says. */
    @Test
    @SuppressWarnings("NullOptional")
    void findsSilentChanges() {
        Entity entity = new Entity();
        entity.withheld = true;
        Paged paged = new Paged();
        paged.total = 9;
        for (EventFormat format : List.of(MAPPER, MAPPER3, OWN)) {
            failsAt("animals[1]", format, new Kennel(List.of(new Animal(), new Dog())));
            failsAt("withheld", format, entity);
            failsAt("byName[*].withheld", format, new Registry(Map.of("SECRET", entity), Set.of()));
            failsAt("all[*]", format, new Registry(Map.of(), Set.of(entity)));
            failsAt("values[*]", format, new Untyped(Map.of("SECRET", 5L)));
            failsAt("names.total", format, new Listing(paged));
        }
        for (EventFormat format : List.of(MAPPER, MAPPER3, OWN, RECORDS)) {
            failsAt("amount", format, new Doubling(1));
            failsAt("note", format, new Noted(null));
        }
        failsAt("note", RECORDS, new Noted(Optional.of("SECRET\ud800")));
    }

    /** An aggregate writes none of a command's events if one would change. */
    @Test
    void aggregatesWriteNothing() {
        var sum =
                new Aggregate<Integer, Object>(
                        codec(OWN, Doubling.class), () -> 0, (n, e) -> n + 1);
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            StreamId stream = client.createStream("s", DataClass.NON_PHI);
            AggregateId id = AggregateId.ofSubject("s", "a");
            List<Doubling> events = List.of(new Doubling(0), new Doubling(1));
            rejected(InvalidArgumentException.class, () -> sum.execute(client, id, n -> events));
            assertEquals(List.of(), client.read(stream));
        }
    }

    interface HasPin {
        @JsonIgnore
        String pin();
    }

    @JsonIgnoreType
    record Session(String key) {}

    @JsonIgnoreProperties("hint")
    record Login(
            String user,
            @JsonIgnore String password,
            @JsonIgnore int attempts,
            @JsonProperty(access = JsonProperty.Access.WRITE_ONLY) String token,
            String pin,
            String hint,
            Session session)
            implements HasPin {}

    record Credentials(
            String user, @JsonIgnore String password, @JsonIgnore Optional<String> otp) {}

    /** Excluded fields are not stored, compared, or filled from a key in another spelling. */
    @Test
    void omitsExcludedFields() {
        Login login =
                new Login("u", "SECRET", 3, "SECRET", "SECRET", "SECRET", new Session("SECRET"));
        for (EventFormat format : List.of(MAPPER, MAPPER3, OWN, RECORDS)) {
            assertEquals("{\"user\":\"u\"}", encode(format, login));
            assertEquals(
                    new Login("u", null, 0, null, null, null, null),
                    decode(
                            format,
                            Login.class,
                            "{\"user\":\"u\",\"Password\":\"x\",\"HINT\":\"x\"}"));
        }
    }

    record Priced(BigDecimal price) {}

    /**
     * Events of the released record format decode as before, and equal values are written alike.
     */
    @Test
    void readsReleasedEvents() {
        assertEquals(
                new Credentials("u", "p", Optional.of("1")),
                decode(
                        RECORDS,
                        Credentials.class,
                        "{\"otp\":\"1\",\"password\":\"p\",\"user\":\"u\"}"));
        assertEquals(
                new Credentials("u", null, Optional.empty()),
                decode(RECORDS, Credentials.class, "{\"user\":\"u\"}"));
        assertEquals("{\"price\":\"1000\"}", encode(RECORDS, new Priced(new BigDecimal("1E+3"))));
    }

    /** A format can exclude fields by its own rules, and the caches of a message are not data. */
    @Test
    void supportsOtherFormats() {
        Entity entity = new Entity();
        entity.withheld = true;
        EventFormat excluding =
                new Own() {
                    @Override
                    public boolean excludes(Class<?> type, Field field) {
                        return field.getName().equals("withheld");
                    }
                };
        assertEquals("{\"id\":0}", encode(excluding, entity));
        EventFormat protobuf =
                new EventFormat() {
                    @Override
                    public byte[] write(Object value) {
                        return ((StringValue) value).toByteArray();
                    }

                    @Override
                    public Object read(byte[] data, Class<?> type) throws IOException {
                        return StringValue.parseFrom(data);
                    }
                };
        assertEquals("\n\1a", encode(protobuf, StringValue.of("a")));
    }

    @SuppressWarnings("ArrayRecordComponent")
    record Chunk(byte[] data, Set<Integer> marks) {}

    record Sample(
            long id,
            double rate,
            String text,
            Instant at,
            OffsetDateTime local,
            LocalTime time,
            Duration duration,
            BigDecimal price,
            Optional<UUID> key,
            Set<Chunk> chunks,
            Map<String, List<Sample>> children) {}

    private static <T> List<T> some(Random random, int most, Supplier<T> item) {
        return Stream.generate(item).limit(random.nextInt(most + 1)).toList();
    }

    private static String text(Random random) {
        List<String> parts = List.of("a", "A", "_", "\"", "\0", "é", "😀");
        return String.join("", some(random, 4, () -> parts.get(random.nextInt(parts.size()))));
    }

    private static Chunk chunk(Random random) {
        byte[] data = new byte[random.nextInt(4)];
        random.nextBytes(data);
        return new Chunk(data, Set.copyOf(random.ints(2).boxed().toList()));
    }

    private static Sample sample(Random random, int depth) {
        Instant at = Instant.ofEpochSecond(random.nextInt(), random.nextInt(1_000_000_000));
        Map<String, List<Sample>> children = new LinkedHashMap<>();
        for (String key : some(random, depth, () -> text(random))) {
            children.put(key, some(random, 2, () -> sample(random, depth - 1)));
        }
        return new Sample(
                random.nextLong(),
                random.nextInt(4) == 0
                        ? -0.0
                        : Math.scalb(random.nextGaussian(), random.nextInt(-999, 999)),
                text(random),
                at,
                at.atOffset(ZoneOffset.ofTotalSeconds(900 * random.nextInt(-48, 48))),
                LocalTime.ofInstant(at, ZoneOffset.UTC),
                Duration.ofNanos(random.nextLong() >> random.nextInt(64)),
                BigDecimal.valueOf(random.nextLong(), random.nextInt(25)),
                Optional.of(new UUID(random.nextLong(), 1)).filter(id -> random.nextBoolean()),
                Set.copyOf(some(random, 3, () -> chunk(random))),
                children);
    }

    /** Describes a value without the SDK's comparison. */
    private static String describe(Object value) {
        if (value instanceof Sample s) {
            return describe(
                    List.of(
                            s.id,
                            s.rate,
                            s.text,
                            s.at,
                            s.local,
                            s.time,
                            s.duration,
                            s.price,
                            s.key,
                            s.chunks,
                            s.children));
        } else if (value instanceof Chunk chunk) {
            return Arrays.toString(chunk.data) + describe(chunk.marks);
        } else if (value instanceof Map<?, ?> map) {
            return describe(map.entrySet());
        } else if (value instanceof Map.Entry<?, ?> entry) {
            return entry.getKey() + "=" + describe(entry.getValue());
        } else if (value instanceof Set<?> set) {
            return set.stream().map(RoundTripTest::describe).sorted().toList().toString();
        } else if (value instanceof List<?> list) {
            return list.stream().map(RoundTripTest::describe).toList().toString();
        }
        return value.toString();
    }

    /** Random values survive every format, and a format that alters one leaf is always caught. */
    @Test
    void randomValuesSurviveOrFail() {
        Random random = new Random(74);
        EventFormat altering =
                new EventFormat() {
                    @Override
                    public byte[] write(Object value) throws Exception {
                        JsonNode tree = JSON.readTree(RECORDS.write(value));
                        List<JsonNode> chunks = tree.findParents("marks");
                        List<JsonNode> owners = new ArrayList<>(chunks);
                        owners.add(tree);
                        owners.addAll(tree.get("children").findParents("id"));
                        ObjectNode owner = (ObjectNode) owners.get(random.nextInt(owners.size()));
                        owner.put(owner.has("marks") ? "data" : "text", "SECRETAA");
                        return JSON.writeValueAsBytes(tree);
                    }

                    @Override
                    public Object read(byte[] data, Class<?> type) throws Exception {
                        return RECORDS.read(data, type);
                    }
                };
        for (int i = 0; i < (Programs.LONG ? 1000 : 30); i++) {
            Sample sample = sample(random, 2);
            assertEquals(encode(MAPPER, sample), encode(MAPPER3, sample));
            for (EventFormat writer : List.of(RECORDS, MAPPER, MAPPER3)) {
                String json = encode(writer, sample);
                for (EventFormat reader : List.of(RECORDS, MAPPER, MAPPER3)) {
                    assertEquals(describe(sample), describe(decode(reader, Sample.class, json)));
                }
            }
            String detail =
                    rejected(InvalidArgumentException.class, () -> encode(altering, sample))
                            .detail();
            assertTrue(
                    detail.matches(
                            ".*encoded: (children\\[\\*]\\[\\d]\\.)*(text|chunks\\[\\*]): .*"),
                    detail);
        }
    }
}

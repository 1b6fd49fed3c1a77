package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.gson.Gson;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.function.Function;

/** Tests that values keep their meaning: times, numbers, names, and all of them in JSON. */
class ValuesTest {
    private static final Instant MOMENT = Instant.parse("2026-12-21T01:02:03.123456789Z");

    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("events", DataClass.PHI);

    @AfterEach
    void close() {
        client.close();
    }

    private Row row(String sql, Object... params) {
        return client.query(sql, Arrays.asList(params)).get(0);
    }

    private static void refused(String detail, Runnable call) {
        InvalidArgumentException error = assertThrows(InvalidArgumentException.class, call::run);
        assertTrue(error.detail().contains(detail), error.detail());
    }

    private static void unused(Object value) {
        throw new AssertionError("it became " + value);
    }

    private record Joined(String joined) {}

    /** A map binds by name in every kind of query, and errors name the key. */
    @Test
    void namedParameters() {
        String sql = "SELECT :a || @b || $a AS joined";
        Map<String, ?> params = Map.of("b", Optional.of(7), "a", "é");
        At at = At.position(client.query(sql, params).position());
        Joined expected = new Joined("é7é");
        assertEquals(expected, client.query(sql, params, Joined.class).get(0));
        assertEquals(expected, client.queryAt(at, sql, params, Joined.class).get(0));
        assertEquals("é7é", client.async().queryAt(at, sql, params).join().get(0).getString(0));
        try (RowCursor<Joined> cursor = client.queryCursor(sql, params, Joined.class)) {
            assertEquals(expected, cursor.iterator().next());
        }
        refused("\"@b\" has no value", () -> client.query(sql, Map.of("a", 1)));
        refused("params[a] is a", () -> client.query(sql, Map.of("a", List.of())));
    }

    private record Visit(Instant timestamp, Instant timestampNs) {}

    /** The time columns of an event return its time, and conditions with times find it. */
    @Test
    void timesMeanTheSameMoment() {
        Instant time = client.append(stream, "a".getBytes(UTF_8)).timestamp();
        String sql = "SELECT timestamp, timestamp_ns FROM events";
        Visit visit = client.query(sql, List.of(), Visit.class).get(0);
        assertEquals(time.getEpochSecond(), visit.timestamp().getEpochSecond());
        assertEquals(time, visit.timestampNs());
        Instant before = time.minusSeconds(3600);
        Instant after = time.plusSeconds(3600);
        for (String column : List.of("timestamp", "timestamp_ns")) {
            String count = "SELECT count(*) FROM events WHERE " + column;
            assertEquals(1, row(count + " > ?", before).getLong(0));
            assertEquals(0, row(count + " < ?", before.atZone(ZoneId.of("+02:00"))).getLong(0));
            assertEquals(1, row(count + " < ?", Date.from(after)).getLong(0));
            assertEquals(0, row(count + " > ?", after.atOffset(ZoneOffset.MAX)).getLong(0));
        }
    }

    /** A time in any zone is returned as the same moment. */
    @Test
    void timesAreReturned() {
        OffsetDateTime there = MOMENT.atOffset(ZoneOffset.ofHours(5));
        assertEquals(MOMENT, row("SELECT ?", there).getInstant(0));
        assertEquals("2026-12-21T01:02:03.123456789Z", row("SELECT ?", there).getString(0));
        Instant second = Instant.ofEpochSecond(MOMENT.getEpochSecond());
        assertEquals("2026-12-21T01:02:03.000000Z", row("SELECT ?", second).getString(0));
        refused("params[0] is a time outside", () -> row("SELECT ?", Instant.MAX));
    }

    /** An integer can be read as a time if its unit is certain, and is refused otherwise. */
    @Test
    void integersAsTimes() {
        Instant second = Instant.ofEpochSecond(1_797_814_923);
        assertEquals(second, row("SELECT 1797814923 AS at").getInstant("at"));
        assertEquals(second.plusMillis(123), row("SELECT 1797814923123 AS at_ms").getInstant(0));
        assertEquals(
                second.plusNanos(123_456_000),
                row("SELECT 1797814923123456 AS at_us").getInstant(0));
        for (String name : List.of("at", "at_ns")) {
            assertEquals(
                    second.plusNanos(123_456_789),
                    row("SELECT 1797814923123456789 AS " + name).getInstant(0));
        }
        assertEquals(Instant.ofEpochMilli(-1), row("SELECT -1 AS born_ms").getInstant(0));
        assertEquals(
                Instant.parse("1969-12-31T00:00:00Z"), row("SELECT '1969-12-31'").getInstant(0));
        assertEquals(second, row("SELECT datetime(1797814923, 'unixepoch')").getInstant(0));
        assertEquals(second, row("SELECT '2026-12-21T01:02:03Z'").getInstant(0));
        assertNull(row("SELECT NULL").getInstant(0));
        refused("AS: at_ms, at_us or at_ns", () -> row("SELECT 1797814923123 AS at").getInstant(0));
        refused("a floating-point number", () -> row("SELECT 2461395.5 AS at").getInstant(0));
        refused("text, not a time such as", () -> row("SELECT 'soon' AS at").getInstant(0));
    }

    /** A query at an event's own time includes that event. */
    @Test
    void asOfAnEventsOwnTime() {
        for (int number = 1; number <= 20; number++) {
            Instant time = client.append(stream, new byte[1]).timestamp();
            String sql = "SELECT count(*) FROM events";
            assertEquals(number, client.queryAt(At.time(time), sql, List.of()).get(0).getLong(0));
        }
    }

    private enum Ward {
        SURGERY
    }

    private record Bill(BigDecimal price, UUID id, Ward ward, LocalDate day, Ward none) {}

    /** Common types are converted to what SQL and JSON have for them, and can be read back. */
    @Test
    void parametersOfManyTypes() {
        Bill bill =
                new Bill(
                        new BigDecimal("19.99"),
                        UUID.randomUUID(),
                        Ward.SURGERY,
                        LocalDate.of(2026, 12, 21),
                        null);
        String sql = "SELECT ? AS price, ? AS id, ? AS ward, ? AS day, NULL AS none";
        List<?> params = List.of(bill.price, bill.id, bill.ward, bill.day);
        assertEquals(bill, client.query(sql, params, Bill.class).get(0));
        Row row =
                row(
                        "SELECT ?, ?, ?, ?, ?, ?, ?",
                        new BigDecimal("7.00"),
                        BigInteger.valueOf(Long.MIN_VALUE),
                        bill.price,
                        Optional.of(5),
                        Optional.empty(),
                        stream,
                        BigInteger.ONE.shiftLeft(64));
        assertEquals(7L, row.get(0));
        assertEquals(Long.MIN_VALUE, row.get(1));
        assertEquals(19.99, row.get(2));
        assertEquals(5L, row.get(3));
        assertNull(row.get(4));
        assertEquals(stream.value(), row.get(5));
        assertEquals("18446744073709551616", row.get(6));
    }

    private record Amounts(BigDecimal exact, double third, int whole) {}

    /** Decimals keep their digits in both directions, and can be read as other numbers. */
    @Test
    void decimals() {
        BigDecimal large = new BigDecimal("-123456789012345678901234567890123456.70");
        String sql =
                "SELECT decimal(?, 38, 2) AS exact, x / 3 AS third, x AS whole"
                        + " FROM (SELECT decimal(100, 9, 2) AS x)";
        Amounts amounts = client.query(sql, List.of(large.toString()), Amounts.class).get(0);
        assertEquals(new Amounts(large, 100 / 3.0, 100), amounts);
        Row row = row(sql, large.toString());
        assertEquals(large, row.get("exact"));
        assertEquals(large, row.getBigDecimal("exact"));
        assertEquals("100.00", row.getString("whole"));
        refused("holds a decimal", () -> row.getLong("third"));
        refused("holds text", () -> row("SELECT '7'").getDouble(0));
    }

    /** A type that SQL does not have is refused with an alternative that works. */
    @Test
    void parametersThatAreRefused() {
        refused("IN (SELECT value FROM json_each(?))", () -> row("SELECT ?", List.of(1, 2)));
        refused("IN (SELECT value FROM json_each(?))", () -> row("SELECT ?", new long[1]));
        refused("it has no time zone", () -> row("SELECT ?", LocalDateTime.MIN));
        refused("15 digits", () -> row("SELECT ?", new BigDecimal("0.1234567890123456789")));
        refused("15 digits", () -> row("SELECT ?", new BigDecimal("1e1000000000")));
        refused("use null, a Boolean", () -> row("SELECT ?", new Object()));
        String sql =
                "WITH t AS (SELECT 1 AS id UNION SELECT 2) SELECT id FROM t"
                        + " WHERE id IN (SELECT value FROM json_each(?))";
        assertEquals(2, row(sql, "[2, 3]").getLong(0));
    }

    private record Exact(double unitPrice, int count, UUID id, BigDecimal total) {}

    private record Twins(long userId, long userid) {}

    /** A component gets the exact value of its own column, or the error names both. */
    @Test
    void recordsAreExact() {
        String sql = "SELECT %s AS \"Unit-Price\", %s AS count, %s AS id, %s AS total";
        Function<String, Exact> query = text -> client.query(text, List.of(), Exact.class).get(0);
        assertEquals(
                new Exact(0x1p60, 1, null, null),
                query.apply(sql.formatted(1L << 60, 1, null, null)));
        Map.of(
                        "unitPrice: the column Unit-Price",
                                sql.formatted(Long.MAX_VALUE, 1, null, 1),
                        "count: the column count holds an integer",
                                sql.formatted(1, 1L << 31, null, 1),
                        "id: the column id", sql.formatted(1, 1, "'1-2-3-4-5'", 1),
                        "total: the column total", sql.formatted(1, 1, null, "1e999"))
                .forEach((message, text) -> refused(message, () -> unused(query.apply(text))));
        for (String one : List.of("SELECT 1 AS userId", "SELECT 1 AS user_id")) {
            refused("no such column", () -> client.query(one, List.of(), Twins.class));
        }
        String both = "SELECT 1 AS user_id, 2 AS userid";
        assertEquals(new Twins(1, 2), client.query(both, List.of(), Twins.class).get(0));
    }

    private record Named(long id) {}

    /** Access by a repeated name is an error; access by index and to the whole row works. */
    @Test
    void repeatedNames() {
        String sql = "SELECT 1 AS id, 2 AS id, 3 AS more";
        Row row = row(sql);
        assertEquals(List.of(1L, 2L, 3L), List.of(row.get(0), row.get(1), row.get("more")));
        assertEquals(Map.of("id", 1L, "more", 3L), row.toMap());
        assertEquals(row(sql), row);
        String twice = "several columns are called id; give each its own name with AS";
        refused(twice, () -> row.get("id"));
        refused(twice, () -> row.getLong("id"));
        refused(twice, () -> client.query(sql, List.of(), Named.class));
        refused(twice, () -> unused(new Gson().toJson(row)));
        assertThrows(Exception.class, () -> new ObjectMapper().writeValueAsString(row));
    }

    /** The common libraries convert rows to JSON with all their values. */
    @Test
    void rowsInJson() throws Exception {
        String sql =
                "SELECT 9223372036854775807 AS id, 1.5 AS f, 'é' AS text, x'00ff' AS data, NULL AS"
                        + " none UNION ALL SELECT 2, 2.5, '', x'', 0";
        QueryResult<Row> rows = client.query(sql, List.of());
        JsonNode all = new ObjectMapper().readTree(new ObjectMapper().writeValueAsString(rows));
        assertEquals(2, all.size());
        assertEquals(Long.MAX_VALUE, all.get(0).get("id").longValue());
        assertEquals(1.5, all.get(0).get("f").doubleValue());
        assertEquals("é", all.get(0).get("text").textValue());
        assertArrayEquals(new byte[] {0, -1}, all.get(0).get("data").binaryValue());
        assertTrue(all.get(0).get("none").isNull());
        JsonObject first =
                JsonParser.parseString(new Gson().toJson(rows))
                        .getAsJsonArray()
                        .get(0)
                        .getAsJsonObject();
        assertEquals(Long.MAX_VALUE, first.get("id").getAsLong());
        assertEquals("é", first.get("text").getAsString());
        assertEquals(-1, first.getAsJsonArray("data").get(1).getAsByte());
    }

    /** A row behaves like any other map, but its text leaves out the values. */
    @Test
    void rowsAreMaps() {
        Row row = row("SELECT 1 AS id, 'secret' AS text");
        Map<String, Object> same = new HashMap<>(row);
        assertEquals(same, row);
        assertEquals(row, same);
        assertEquals(same.hashCode(), row.hashCode());
        assertEquals("Row[id, text]", row.toString());
        assertNull(((Map<?, ?>) row).get("other"));
        refused("there is no column other", () -> row.get("other"));
        assertThrows(UnsupportedOperationException.class, () -> row.put("id", 2));
        assertThrows(UnsupportedOperationException.class, row::clear);
    }

    /**
     * Events and other results can be converted to JSON too; events like those of the export
     * command.
     */
    @Test
    void eventsInJson() throws Exception {
        client.append(stream, "{\"patient\": 7}".getBytes(UTF_8), new byte[] {0, -1});
        Page page = client.read(stream);
        ObjectMapper mapper = new ObjectMapper();
        JsonNode all = mapper.readTree(mapper.writeValueAsString(page));
        assertEquals(0, all.get(0).get("offset").longValue());
        assertEquals(
                page.get(0).timestamp(), Instant.parse(all.get(0).get("timestamp").textValue()));
        assertEquals("{\"patient\": 7}", all.get(0).get("data").textValue());
        assertArrayEquals(new byte[] {0, -1}, all.get(1).get("data_base64").binaryValue());
        var three = new tools.jackson.databind.json.JsonMapper();
        List<Object> results =
                List.of(
                        page,
                        client.stream(stream),
                        client.verify(stream),
                        row("SELECT 1.5, x'00ff'"));
        assertEquals(mapper.writeValueAsString(results), three.writeValueAsString(results));
        // Gson reads private fields, to which it has no access here.
        assertThrows(RuntimeException.class, () -> unused(new Gson().toJson(page.get(0))));
        assertTrue(new Gson().toJson(page.get(0).toMap()).contains("patient"));
        JsonNode info = mapper.readTree(mapper.writeValueAsString(client.stream(stream)));
        assertEquals("events", info.get("name").textValue());
        JsonNode proof = mapper.readTree(mapper.writeValueAsString(client.verify(stream)));
        assertTrue(proof.get("valid").booleanValue());
        assertEquals(info.get("head"), proof.get("head"));
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import static java.nio.charset.StandardCharsets.UTF_8;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/**
 * Tests of what is specific to the Java client; what all SDKs have in common is in
 * test-fixtures/scenarios.yaml.
 */
class ClientTest {
    private KimberliteClient client;
    private StreamId stream;

    @BeforeEach
    void connect() {
        client = KimberliteClient.connect("memory:");
        stream = client.createStream("events", DataClass.NON_PHI);
    }

    @AfterEach
    void close() {
        client.close();
    }

    private static List<byte[]> numbers(int count) {
        return IntStream.range(0, count).mapToObj(i -> String.valueOf(i).getBytes(UTF_8)).toList();
    }

    /**
     * An event provides its data as a copy, as text and as a view, and equals the same event read
     * again.
     */
    @Test
    void eventsHaveTheirData() {
        AppendResult result = client.append(stream, "one".getBytes(UTF_8), "zwölf".getBytes(UTF_8));
        assertEquals(0, result.firstOffset());
        assertEquals(2, result.count());
        Page page = client.read(stream);
        Event second = page.get(1);
        assertEquals("zwölf", second.text());
        assertEquals(6, second.size());
        assertArrayEquals("zwölf".getBytes(UTF_8), second.data());
        assertEquals(6, second.buffer().remaining());
        assertTrue(second.buffer().isReadOnly());
        assertEquals(result.timestamp(), second.timestamp());
        assertEquals(
                second,
                client.read(stream, ReadOptions.DEFAULT.withFromOffset(1).withMaxEvents(1)).get(0));
        assertNotEquals(page.get(0), second);
        assertEquals(2, page.resumeOffset());
        assertEquals(2, page.streamEndOffset());
        assertThrows(IndexOutOfBoundsException.class, () -> page.get(2));
    }

    /** Text that may end up in a log contains sizes and offsets, but no data. */
    @Test
    void textFormsContainNoData() {
        client.append(stream, "secret".getBytes(UTF_8));
        Page page = client.read(stream);
        QueryResult<Row> rows = client.query("SELECT text FROM events");
        for (Object object : List.of(page, page.get(0), rows, rows.get(0))) {
            assertFalse(object.toString().contains("secret"), object.toString());
        }
    }

    /**
     * Java streams of events and pages reach the end, however small the pages are, and can be
     * stopped early.
     */
    @Test
    void streamsOfEventsReadPageByPage() {
        client.append(stream, numbers(1000));
        try (Stream<Event> events = client.events(stream, ReadOptions.DEFAULT.withFromOffset(10))) {
            assertEquals(990, events.count());
        }
        try (Stream<Page> pages = client.pages(stream, ReadOptions.DEFAULT.withMaxEvents(7))) {
            assertEquals(List.of(7, 7), pages.limit(2).map(Page::size).toList());
        }
        assertEquals(143, client.pages(stream, ReadOptions.DEFAULT.withMaxEvents(7)).count());
    }

    /** After a loop that was left early, the next loop or page continues at the same point. */
    @Test
    void subscriptionsLoseNothing() {
        client.append(stream, numbers(5));
        try (Subscription subscription = client.subscribe(stream, SubscribeOptions.DEFAULT)) {
            Iterator<Event> first = subscription.iterator();
            assertEquals("0", first.next().text());
            assertEquals("1", subscription.iterator().next().text());
            Page rest = subscription.nextPage(Duration.ZERO).orElseThrow();
            assertEquals(List.of("2", "3", "4"), rest.stream().map(Event::text).toList());
            assertEquals(2, rest.firstOffset());
            assertEquals(Optional.empty(), subscription.nextPage(Duration.ofMillis(1)));
            client.append(stream, "5".getBytes(UTF_8));
            assertEquals("5", subscription.stream().findFirst().orElseThrow().text());
        }
    }

    /** Closing a subscription ends a waiting loop; closing the client causes an error in it. */
    @Test
    void closingEndsALoop() throws Exception {
        Subscription subscription = client.subscribe(stream, SubscribeOptions.DEFAULT);
        Thread closer = new Thread(subscription::close);
        Iterator<Event> events = subscription.iterator();
        closer.start();
        assertFalse(events.hasNext());
        closer.join();
        try (Subscription other = client.subscribe(stream, SubscribeOptions.DEFAULT)) {
            client.close();
            assertThrows(ClosedException.class, () -> other.iterator().next());
        }
    }

    /** Every type of parameter is returned unchanged, by name and by index. */
    @Test
    void valuesKeepTheirTypes() {
        byte[] blob = {0, 1, -1};
        List<Object> params = Arrays.asList(7, 1.5, "é\0x", blob, null);
        String sql = "SELECT ? AS i, ? AS f, ? AS t, ? AS b, ? AS n";
        QueryResult<Row> result = client.query(sql, params);
        Row row = result.get(0);
        assertEquals(7L, row.get("i"));
        assertEquals(7.0, row.getDouble("i"));
        assertEquals(1.5, row.getDouble(1));
        assertEquals("é\0x", row.getString("t"));
        assertArrayEquals("é\0x".getBytes(UTF_8), row.getBytes("t"));
        assertArrayEquals(blob, row.getBytes("b"));
        assertTrue(row.isNull("n"));
        assertEquals(List.of("i", "f", "t", "b", "n"), List.copyOf(row.toMap().keySet()));
        assertTrue(client.query("SELECT ?", List.of(true)).get(0).getBoolean(0));
        assertEquals(result, client.query(sql, params));
    }

    /** If a getter does not match the value, the error names the column and both types. */
    @Test
    void gettersConvertNothing() {
        Row row = client.query("SELECT 'x' AS word, 2 AS two, x'61' AS data").get(0);
        InvalidArgumentException error =
                assertThrows(InvalidArgumentException.class, () -> row.getLong("word"));
        assertEquals("the column word holds text, not an integer", error.detail());
        assertThrows(InvalidArgumentException.class, () -> row.getBoolean("two"));
        assertThrows(InvalidArgumentException.class, () -> row.getString("two"));
        error = assertThrows(InvalidArgumentException.class, () -> row.getString("data"));
        assertEquals(
                "the column data holds bytes, not text; CAST it AS TEXT in the query",
                error.detail());
        error = assertThrows(InvalidArgumentException.class, () -> row.get("wrod"));
        assertEquals("there is no column wrod; the columns are word, two, data", error.detail());
        assertThrows(InvalidArgumentException.class, () -> row.get(3));
    }

    private record Reading(long id, String deviceName, Double value, int size) {}

    /** Rows are converted to records by component names, in SQL's spelling or Java's. */
    @Test
    void rowsBecomeRecords() {
        String sql = "SELECT 1 AS id, 'a' AS device_name, ? AS value, 3 AS size, 0 AS more";
        assertEquals(
                List.of(new Reading(1, "a", 0.5, 3)),
                client.query(sql, List.of(0.5), Reading.class));
        assertEquals(
                new Reading(1, "a", null, 3),
                client.query(sql, Arrays.asList((Object) null), Reading.class).get(0));
    }

    private record Strange(long id, Duration at) {}

    private record Narrow(int id) {}

    private record Picky(long id) {
        Picky {
            if (id < 1) {
                throw new IllegalStateException("too small");
            }
        }
    }

    /**
     * The error for a record that does not match names what is missing; an exception from its
     * constructor is passed on.
     */
    @Test
    void recordsThatDoNotFit() {
        InvalidArgumentException error =
                assertThrows(
                        InvalidArgumentException.class,
                        () -> client.query("SELECT 1 AS id", List.of(), Reading.class));
        assertTrue(error.detail().contains("deviceName"), error.detail());
        error =
                assertThrows(
                        InvalidArgumentException.class,
                        () -> client.query("SELECT 1 AS id, 2 AS at", List.of(), Strange.class));
        assertTrue(error.detail().contains("Duration"), error.detail());
        error =
                assertThrows(
                        InvalidArgumentException.class,
                        () -> client.query("SELECT 3000000000 AS id", List.of(), Narrow.class));
        assertTrue(error.detail().startsWith("Narrow.id: the column id holds"), error.detail());
        IllegalStateException refusal =
                assertThrows(
                        IllegalStateException.class,
                        () -> client.query("SELECT 0 AS id", List.of(), Picky.class));
        assertEquals("too small", refusal.getMessage());
    }

    /** A cursor returns all rows of a result with many batches, as rows and as records. */
    @Test
    void cursorsReturnEveryRow() {
        client.append(stream, numbers(20_000));
        try (RowCursor<Row> rows =
                client.queryCursor("SELECT id FROM events WHERE id >= ?", List.of(5))) {
            assertEquals("id", rows.columns().get(0).name());
            assertEquals(5, rows.iterator().next().getLong(0));
            assertEquals(19_994, rows.stream().count());
        }
        String sql = "SELECT id FROM events ORDER BY id DESC";
        Iterator<Picky> late;
        try (RowCursor<Picky> rows = client.queryCursor(sql, List.of(), Picky.class)) {
            late = rows.iterator();
            assertEquals(new Picky(19_999), late.next());
        }
        assertThrows(ClosedException.class, late::next);
    }

    /** A time and a position can specify the same moment in the past. */
    @Test
    void thePastDoesNotChange() {
        AppendResult first = client.append(stream, "a".getBytes(UTF_8));
        client.append(stream, "b".getBytes(UTF_8));
        String sql = "SELECT COUNT(*) FROM events";
        assertEquals(
                1, client.queryAt(At.position(first.position()), sql, List.of()).get(0).getLong(0));
        assertEquals(
                1,
                client.queryAt(At.timestampNs(first.timestampNs()), sql, List.of())
                        .get(0)
                        .getLong(0));
        assertEquals(
                1, client.queryAt(At.time(first.timestamp()), sql, List.of()).get(0).getLong(0));
    }

    /** Invalid arguments that are only possible in Java are refused by name. */
    @Test
    void badArguments() {
        InvalidArgumentException error =
                assertThrows(
                        InvalidArgumentException.class,
                        () -> client.append(stream, new byte[1], null));
        assertEquals("events[1] is null", error.detail());
        error =
                assertThrows(
                        InvalidArgumentException.class,
                        () -> client.query("SELECT ?", List.of('x')));
        assertTrue(error.detail().contains("params[0] is a java.lang.Character"), error.detail());
        InvalidUtf8Exception surrogate =
                assertThrows(
                        InvalidUtf8Exception.class,
                        () -> client.createStream("a\ud800b", DataClass.PHI));
        assertEquals("name has a lone surrogate at index 1", surrogate.detail());
        assertEquals("😀", client.query("SELECT ?", List.of("😀")).get(0).getString(0));
        assertThrows(InvalidArgumentException.class, () -> client.withTimeout(Duration.ZERO));
        // The offset before 0 is the number that means any offset.
        assertThrows(
                InvalidArgumentException.class,
                () ->
                        client.append(
                                stream,
                                List.of(NewEvent.of("0")),
                                AppendOptions.DEFAULT.withExpectedOffset(
                                        client.stream(stream).nextOffset() - 1)));
        Instant late = Instant.parse("9999-01-01T00:00:00Z");
        assertThrows(
                InvalidArgumentException.class,
                () -> client.queryAt(At.time(late), "SELECT 1", List.of()));
        assertThrows(ClosedException.class, this::afterClose);
    }

    private void afterClose() {
        client.close();
        client.close();
        client.read(stream);
    }

    /** A deadline below a millisecond is short, not the default; one above the limit is refused. */
    @Test
    void deadlinesKeepTheirMeaning() {
        KimberliteClient hasty = client.withTimeout(Duration.ofNanos(1)).withMinPosition(1_000_000);
        assertThrows(TimedOutException.class, () -> hasty.read(stream));
        KimberliteClient endless = client.withTimeout(Duration.ofSeconds(Long.MAX_VALUE));
        assertThrows(InvalidArgumentException.class, () -> endless.read(stream));
    }

    /** An error has a number, name, detail and value; programs can create one for their tests. */
    @Test
    void errorsExplainWhatToDo() {
        OffsetMismatchException error =
                assertThrows(
                        OffsetMismatchException.class,
                        () ->
                                client.append(
                                        stream,
                                        List.of(NewEvent.of("0")),
                                        AppendOptions.DEFAULT.withExpectedOffset(5)));
        assertEquals(16, error.code());
        assertEquals("OFFSET_MISMATCH", error.errorName());
        assertTrue(error.helpUrl().endsWith(".github.io/kimberlite/errors/OFFSET_MISMATCH.html"));
        assertEquals(0, error.value());
        assertFalse(error.retryable());
        assertEquals(Optional.empty(), error.appendKey());
        assertTrue(error.getMessage().startsWith("OFFSET_MISMATCH (16): "), error.getMessage());
        assertTrue(new OverloadedException("for a test").retryable());
    }

    /** An unknown error from a newer version keeps its number and text. */
    @Test
    void unknownErrorsKeepTheirNumber() {
        KimberliteException error = Failures.exception(Failure.of(4711, true, "new"));
        assertEquals(UnknownException.class, error.getClass());
        assertEquals(4711, error.code());
        assertEquals("new", error.detail());
        assertTrue(error.retryable());
    }
}

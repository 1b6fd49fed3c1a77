package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

import java.nio.ByteBuffer;
import java.nio.IntBuffer;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;

/** Tests of attributes in Java's types; the scenarios cover what all languages share. */
class AttributesTest {
    private static final Instant MOMENT = Instant.parse("1969-12-31T23:59:58.123456789Z");
    private static final NewEvent PLAIN = NewEvent.of("{}");
    private static final NewEvent FULL =
            PLAIN.withType("visit.created")
                    .withSubject("Zoë/😀")
                    .withEventId("e-1")
                    .withTime(MOMENT)
                    .withMetadata("{\"source\":\"/desk\"}");

    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("events", DataClass.PHI);

    @AfterEach
    void close() {
        client.close();
    }

    private static void refused(
            Class<? extends KimberliteException> type, String detail, Executable call) {
        KimberliteException error = assertThrows(type, call);
        assertTrue(error.detail().contains(detail), error.detail());
    }

    /** Batches that reuse an array change neither pending appends nor the caller's own array. */
    @Test
    void batchesOfDifferentSizesStayIntact() {
        byte[] own = new byte[50_000];
        client.append(stream, own);
        List<NewEvent> expected = new ArrayList<>(List.of(NewEvent.of(own)));
        List<CompletableFuture<?>> pending = new ArrayList<>();
        for (int size : new int[] {9_000, 5_000, 10, 12_000, 7_000}) {
            NewEvent event = NewEvent.of((size + " ").repeat(size / 2));
            pending.add(client.async().append(stream, event, FULL));
            expected.addAll(List.of(event, FULL));
        }
        pending.forEach(CompletableFuture::join);
        assertEquals(expected, client.read(stream).stream().map(Event::toNewEvent).toList());
        assertEquals(expected.get(0), NewEvent.of(own));
    }

    /** Short and long values are packed differently, and each keeps all of its bytes. */
    @Test
    void valuesOfEveryLengthStayIntact() {
        String letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
        List<NewEvent> events = new ArrayList<>();
        for (int length = 0; length <= 40; length++) {
            NewEvent typed = PLAIN.withType(letters.substring(0, length));
            events.add(typed.withSubject(letters.substring(length, 48)));
        }
        client.append(stream, events, AppendOptions.DEFAULT);
        assertEquals(events, client.read(stream).stream().map(Event::toNewEvent).toList());
    }

    /** An event that was read has each attribute, or an empty Optional. */
    @Test
    void whatIsReadHasTheSameFields() {
        assertEquals(2, client.append(stream, FULL, PLAIN).count());
        Page page = client.read(stream);
        Event full = page.get(0);
        assertEquals(Optional.of("visit.created"), full.type());
        assertEquals(Optional.of("Zoë/😀"), full.subject());
        assertEquals(Optional.of("e-1"), full.eventId());
        assertEquals(Optional.of(MOMENT), full.time());
        assertEquals(OptionalLong.of(-1_876_543_211L), full.timeNs());
        assertEquals(FULL.metadata(), full.metadata());
        assertEquals(Optional.empty(), page.get(1).type());
        assertEquals(Optional.empty(), page.get(1).time());
        assertEquals(OptionalLong.empty(), page.get(1).timeNs());
        assertEquals(List.of(FULL, PLAIN), page.stream().map(Event::toNewEvent).toList());
    }

    /** The first and the last time are exact, and the nanosecond beyond each is refused. */
    @Test
    void timesAreNeverWrapped() {
        Instant first = Instant.parse("1677-09-21T00:12:43.145224192Z");
        Instant last = Instant.parse("2262-04-11T23:47:16.854775807Z");
        assertEquals(PLAIN.withTimeNs(Long.MIN_VALUE), PLAIN.withTime(first));
        assertEquals(PLAIN.withTimeNs(Long.MAX_VALUE), PLAIN.withTime(last));
        assertEquals(Optional.of(first), PLAIN.withTimeNs(Long.MIN_VALUE).time());
        for (Instant time : List.of(first.minusNanos(1), last.plusNanos(1), Instant.MAX)) {
            refused(InvalidArgumentException.class, "time must lie", () -> PLAIN.withTime(time));
        }
    }

    /** A new event is a value: null and empty text remove an attribute, and nothing changes it. */
    @Test
    void newEventsAreValues() {
        NewEvent bare =
                FULL.withType("")
                        .withSubject(null)
                        .withEventId("")
                        .withTime(null)
                        .withMetadata(null);
        assertEquals(PLAIN, bare);
        assertEquals(PLAIN.hashCode(), bare.hashCode());
        assertNotEquals(FULL, FULL.withEventId("e-2"));
        byte[] data = {'a'};
        NewEvent event = NewEvent.of(data);
        data[0] = 'b';
        event.data()[0] = 'c';
        assertEquals("a", event.text());
    }

    /** Errors name what is wrong, and nothing is appended. */
    @Test
    void badInputIsRefused() {
        Class<InvalidUtf8Exception> unicode = InvalidUtf8Exception.class;
        refused(unicode, "subject has a lone surrogate", () -> PLAIN.withSubject("a\ud800"));
        refused(unicode, "text has a lone surrogate", () -> NewEvent.of("\ud800"));
        refused(unicode, "json has a lone surrogate", () -> NewEvent.fromCloudEvents("\ud800"));
        Class<InvalidArgumentException> invalid = InvalidArgumentException.class;
        refused(invalid, "events[1] is null", () -> client.append(stream, FULL, null, FULL));
        refused(
                invalid,
                "events is empty",
                () -> client.append(stream, List.of(), AppendOptions.DEFAULT));
        refused(
                invalid,
                "expectedOffset",
                () ->
                        client.append(
                                stream,
                                List.of(FULL),
                                AppendOptions.DEFAULT.withExpectedOffset(-1)));
        refused(invalid, "not JSON", () -> NewEvent.fromCloudEvents(""));
        assertEquals(0, client.stream(stream).nextOffset());
    }

    /** Each way to append with an expected offset stores the attributes and checks the offset. */
    @Test
    void expectedOffsetsHold() {
        List<NewEvent> events = List.of(FULL);
        long producer = client.openProducer();
        client.append(stream, events, AppendOptions.DEFAULT.withExpectedOffset(0));
        client.async().append(stream, events, AppendOptions.DEFAULT.withExpectedOffset(1)).join();
        client.append(
                stream,
                events,
                AppendOptions.DEFAULT.withKey(new AppendKey(producer, 1)).withExpectedOffset(2));
        client.async()
                .append(
                        stream,
                        events,
                        AppendOptions.DEFAULT
                                .withKey(new AppendKey(producer, 2))
                                .withExpectedOffset(3))
                .join();
        client.async().append(stream, FULL).join();
        assertThrows(
                OffsetMismatchException.class,
                () ->
                        client.append(
                                stream,
                                events,
                                AppendOptions.DEFAULT
                                        .withKey(new AppendKey(producer, 3))
                                        .withExpectedOffset(0)));
        assertEquals(
                List.of(FULL, FULL, FULL, FULL, FULL),
                client.events(stream, ReadOptions.DEFAULT).map(Event::toNewEvent).toList());
    }

    private List<NewEvent> appendNumbered() {
        List<NewEvent> events =
                IntStream.range(0, 10)
                        .mapToObj(i -> PLAIN.withEventId("e-" + i).withTimeNs(i))
                        .toList();
        client.append(stream, events, AppendOptions.DEFAULT);
        return events;
    }

    /** The rest of a page that a loop has begun keeps each event's own attributes. */
    @Test
    void aBegunPageKeepsItsPlace() {
        List<NewEvent> events = appendNumbered();
        try (Subscription subscription =
                client.subscribe(stream, SubscribeOptions.DEFAULT.withFromOffset(2))) {
            assertEquals(events.get(2), subscription.iterator().next().toNewEvent());
            Page rest = subscription.nextPage(Duration.ZERO).orElseThrow();
            assertEquals(events.subList(3, 10), rest.stream().map(Event::toNewEvent).toList());
        }
    }

    /** Lent attributes equal copied ones, and cannot be reached after the loan. */
    @Test
    void lentAttributesEndWithTheLoan() {
        List<NewEvent> events = appendNumbered();
        List<NewEvent> copies = new ArrayList<>();
        List<Event> kept = new ArrayList<>();
        client.forEachPage(
                stream,
                ReadOptions.DEFAULT.withFromOffset(1).withMaxEvents(4),
                page -> {
                    kept.addAll(page);
                    page.forEach(event -> copies.add(event.toNewEvent()));
                });
        assertEquals(events.subList(1, 10), copies);
        assertThrows(
                IllegalStateException.class, () -> assertFalse(kept.get(0).eventId().isEmpty()));
    }

    private static Event event(int attributes, String values, int... ends) {
        ByteBuffer bytes = ByteBuffer.wrap(Text.utf8(values, "values"));
        PageValues page =
                new PageValues(
                        ByteBuffer.allocate(0), 0, null, attributes, bytes, IntBuffer.wrap(ends));
        return new Event(page, 0, 0, 0, 0);
    }

    /** Equality includes the attributes, but not the columns that a later library may add. */
    @Test
    void unknownColumnsAreIgnored() {
        int type = 1 << Abi.ATTRIBUTE_TYPE;
        assertEquals(event(type, "t", 1), event(type | 1 << 30, "tnew", 1, 4));
        assertNotEquals(event(type, "t", 1), event(type, "u", 1));
        assertNotEquals(event(0, ""), event(type, "t", 1));
    }

    /** JSON has the attributes that an event has, and text for logs has none. */
    @Test
    void attributesInJsonAndText() {
        client.append(stream, FULL, PLAIN);
        Page page = client.read(stream);
        JsonNode json = new ObjectMapper().valueToTree(page.get(0));
        assertEquals("visit.created", json.get("type").textValue());
        assertEquals("Zoë/😀", json.get("subject").textValue());
        assertEquals("e-1", json.get("event_id").textValue());
        assertEquals(MOMENT, Instant.parse(json.get("time").textValue()));
        assertEquals("{\"source\":\"/desk\"}", json.get("metadata").textValue());
        assertEquals(Set.of("offset", "timestamp", "data"), page.get(1).toMap().keySet());
        assertEquals("Event[offset=0, 2 bytes] NewEvent[2 bytes]", page.get(0) + " " + FULL);
        assertEquals(List.of(FULL), NewEvent.fromCloudEvents(page.get(0).toCloudEvent("/s")));
    }
}

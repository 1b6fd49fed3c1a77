package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/** Tests of filters, followers, named readers and transactions, as far as Java is concerned. */
class FollowingTest {
    private static final EventFilter X = EventFilter.ALL.withTypes("x");

    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("s", DataClass.NON_PHI);

    /** The events of type x are at the offsets 1, 3 and 4, and their subjects say so. */
    private final long position =
            client.append(
                            stream,
                            event("y", 0),
                            event("x", 1),
                            event("y", 2),
                            event("x", 3),
                            event("x", 4),
                            event("y", 5))
                    .position();

    private static NewEvent event(String type, int offset) {
        return NewEvent.of("e" + offset).withType(type).withSubject("p/" + offset);
    }

    private static List<String> shown(List<Event> events) {
        return events.stream()
                .map(
                        event ->
                                event.offset()
                                        + " "
                                        + event.text()
                                        + " "
                                        + event.subject().orElse(""))
                .toList();
    }

    @AfterEach
    void close() {
        client.close();
    }

    /** Every way to read with a filter gives each event its own offset and attributes. */
    @Test
    void filteredEventsHaveGaps() throws InterruptedException {
        List<String> expected = List.of("1 e1 p/1", "3 e3 p/3", "4 e4 p/4");
        Page page = client.read(stream, ReadOptions.DEFAULT.withMaxEvents(10).withFilter(X));
        assertEquals(expected, shown(page));
        assertEquals(List.of(1L, 6L), List.of(page.firstOffset(), page.resumeOffset()));
        assertEquals(
                expected, shown(client.events(stream, ReadOptions.DEFAULT.withFilter(X)).toList()));
        List<String> lent = new ArrayList<>();
        client.forEachPage(
                stream,
                ReadOptions.DEFAULT.withMaxEvents(2).withFilter(X),
                one -> lent.addAll(shown(one)));
        assertEquals(expected, lent);
        Inbox inbox =
                Inbox.of(
                        client.async()
                                .subscribe(stream, SubscribeOptions.DEFAULT.withFilter(X))
                                .join(),
                        3);
        assertEquals(expected, shown(List.of(inbox.take(), inbox.take(), inbox.take())));
        inbox.subscription.cancel();
        String id = "3-" + page.get(1).timestampNs();
        assertTrue(page.get(1).toCloudEvent("/s").contains("\"id\":\"" + id + "\""));
        assertEquals(stream.value() + "-" + id, page.get(1).identity());
        assertEquals(3L, page.get(1).toMap().get("offset"));
        assertEquals("s", page.get(1).toMap().get("stream"));
    }

    /** Every way to read checks the commit time of the last event that the program has seen. */
    @Test
    void readsCheckTheLastTimestamp() {
        ReadOptions rest = ReadOptions.DEFAULT.withFromOffset(1).withMaxEvents(2);
        long last = client.read(stream).get(0).timestampNs();
        assertEquals(
                client.events(stream, rest).toList(),
                client.events(stream, rest.withLastTimestampNs(last)).toList());
        ReadOptions stale = rest.withLastTimestampNs(last - 1);
        var failure = OffsetOutOfRangeException.class;
        assertThrows(failure, () -> client.read(stream, stale));
        assertThrows(failure, () -> client.events(stream, stale).forEach(event -> {}));
        assertThrows(failure, () -> client.forEachPage(stream, stale, page -> {}));
    }

    /** Events of plain reads have no origin, and say how to get one. */
    @Test
    void plainEventsHaveNoOrigin() {
        Event plain = client.read(stream).get(0);
        assertFalse(plain.hasOrigin());
        assertEquals(Optional.empty(), plain.writtenBy());
        assertEquals(
                Set.of("offset", "timestamp", "type", "subject", "data"), plain.toMap().keySet());
        assertThrows(InvalidArgumentException.class, plain::nextPlace);
        assertEquals(
                position,
                client.read(
                                stream,
                                ReadOptions.DEFAULT.withMaxEvents(1).withFilter(EventFilter.ALL))
                        .get(0)
                        .position());
    }

    /** Events that differ only in their stream are not equal. */
    @Test
    void equalityIncludesTheStream() {
        StreamId a = client.createStream("a", DataClass.NON_PHI);
        StreamId b = client.createStream("b", DataClass.NON_PHI);
        client.transact(StreamAppend.of(a, new byte[1]), StreamAppend.of(b, new byte[1]));
        assertEquals(
                client.read(a, ReadOptions.DEFAULT.withMaxEvents(1).withFilter(EventFilter.ALL)),
                client.read(a, ReadOptions.DEFAULT.withMaxEvents(1).withFilter(EventFilter.ALL)));
        assertNotEquals(
                client.read(a, ReadOptions.DEFAULT.withMaxEvents(1).withFilter(EventFilter.ALL)),
                client.read(b, ReadOptions.DEFAULT.withMaxEvents(1).withFilter(EventFilter.ALL)));
    }

    /** The place is that of the caller, not of the page that was fetched; also after closing. */
    @Test
    void thePlaceIsWhatTheCallerWasGiven() {
        Subscription follower = client.follow(SubscribeOptions.DEFAULT.withFilter(X));
        assertEquals(Place.START, follower.place());
        Iterator<Event> events = follower.iterator();
        assertTrue(events.hasNext());
        assertEquals(new Place(position, stream, 1), follower.place());
        assertEquals(events.next().nextPlace(), follower.place());
        try (Subscription resumed =
                client.follow(SubscribeOptions.DEFAULT.withFilter(X).withFrom(follower.place()))) {
            assertEquals(3, resumed.iterator().next().offset());
        }
        Page rest = follower.nextPage(Duration.ofDays(1)).orElseThrow();
        assertEquals(3, rest.firstOffset());
        assertEquals(List.of("3 e3 p/3", "4 e4 p/4"), shown(rest));
        follower.close();
        assertEquals(new Place(position, stream, 5), follower.place());

        try (Subscription plain =
                client.subscribe(stream, SubscribeOptions.DEFAULT.withFromOffset(2))) {
            plain.iterator().next();
            assertEquals(new Place(0, stream, 3), plain.place());
        }
    }

    /** A reader commits after its subscriber has cancelled, and the next owner continues there. */
    @Test
    void anAsyncReaderOutlivesItsSubscriber() throws InterruptedException {
        try (AsyncNamedReader reader =
                client.async().reader("r", SubscribeOptions.DEFAULT.withFilter(X)).join()) {
            Inbox inbox = Inbox.of(reader, 1);
            Event first = inbox.take();
            inbox.subscription.cancel();
            assertEquals(first.nextPlace(), reader.place());
            reader.commit(first).join();
            Inbox second = Inbox.of(reader, 1);
            assertThrows(
                    InvalidArgumentException.class, () -> ScenarioOperations.joined(second.end));
        }
        ReaderInfo info = client.readers().get(0);
        assertEquals(List.of("r", "local"), List.of(info.name(), info.principal()));
        assertEquals(new Place(position, stream, 2), info.place());
        try (NamedReader reader = client.reader("r", SubscribeOptions.DEFAULT.withFilter(X))) {
            assertEquals(3, reader.iterator().next().offset());
        }
    }

    /** Closing a follower completes its subscriber; closing the client is an error. */
    @Test
    void closingEndsTheSubscriber() {
        AsyncSubscription closed =
                client.async()
                        .follow(SubscribeOptions.DEFAULT.withFilter(X).withFrom(Place.NOW))
                        .join();
        Inbox completed = Inbox.of(closed, 1);
        closed.close();
        completed.end.join();
        try (AsyncSubscription open =
                client.async()
                        .follow(SubscribeOptions.DEFAULT.withFilter(X).withFrom(Place.NOW))
                        .join()) {
            Inbox failed = Inbox.of(open, 1);
            client.close();
            assertThrows(ClosedException.class, () -> ScenarioOperations.joined(failed.end));
        }
    }

    /** Values that the library would take for "all", "any" or "none" are refused. */
    @Test
    void badInputIsRefused() {
        StreamAppend append = StreamAppend.of(stream, new byte[1]);
        List<Executable> calls =
                List.of(
                        () -> X.withTypes(),
                        () -> X.withSubjects(List.of()),
                        () -> X.withDataClasses(Set.of()),
                        () -> X.withSubjects("a", null),
                        () ->
                                client.read(
                                        stream,
                                        ReadOptions.DEFAULT
                                                .withMaxEvents(1)
                                                .withFilter(X.withPrefix("s"))),
                        () -> Place.before(-1),
                        () ->
                                client.reader(
                                        "r",
                                        SubscribeOptions.DEFAULT
                                                .withFilter(X)
                                                .withFrom(new Place(position, stream, 1))),
                        () -> append.at(-1),
                        () -> new StreamOffset(stream, -1),
                        () -> StreamAppend.of(stream, new byte[1], null),
                        () ->
                                client.transact(
                                        List.of(append),
                                        List.of(),
                                        AppendOptions.DEFAULT.withKey(new AppendKey(0, 0))),
                        () -> client.actingFor(null));
        for (Executable call : calls) {
            assertThrows(InvalidArgumentException.class, call, "call " + calls.indexOf(call));
        }
        assertThrows(InvalidUtf8Exception.class, () -> X.withTypes("\ud800"));
        assertEquals(6, client.stream(stream).nextOffset());
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** Tests of the consumer contract: what stops a consumer, and that stopping loses nothing. */
class ConsumerTest {
    private static final SubscribeOptions ALL = SubscribeOptions.DEFAULT;
    private static final Duration LONG = Duration.ofDays(1);

    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("s", DataClass.NON_PHI);

    @AfterEach
    void close() {
        client.close();
    }

    private void append(int count) {
        client.append(stream, Collections.nCopies(count, new byte[1]));
    }

    /** A close ends loops and subscribers, although more events have already arrived. */
    @Test
    void nothingIsDeliveredAfterClose() throws InterruptedException {
        append(10);
        NamedReader reader = client.reader("r", ALL);
        Iterator<Event> events = reader.iterator();
        Event first = events.next();
        assertTrue(events.hasNext());
        reader.close();
        assertThrows(NoSuchElementException.class, events::next);
        assertFalse(events.hasNext());
        assertThrows(ClosedException.class, () -> reader.nextPage(LONG));
        assertEquals(SubscriptionState.CLOSED, reader.state());
        assertEquals(first.nextPlace(), reader.place());

        AsyncSubscription async = client.async().follow(ALL).join();
        Inbox inbox = Inbox.of(async, 1);
        inbox.take();
        async.close();
        inbox.end.join();
        assertEquals(first.nextPlace(), async.place());
    }

    /** A for loop ends normally even if another thread closes between hasNext and next. */
    @Test
    void aConcurrentCloseKeepsTheIteratorContract() {
        append(10);
        Subscription subscription = client.subscribe(stream, ALL);
        Iterator<Event> events = subscription.iterator();
        assertTrue(events.hasNext());
        CompletableFuture.runAsync(subscription::close, task -> new Thread(task).start()).join();
        assertEquals(0, events.next().offset());
        assertFalse(events.hasNext());
    }

    /** An interrupt or a closed client stops every iterator with an error, and skips nothing. */
    @Test
    void iteratorsNeverJustEnd() {
        append(10);
        try (Subscription live = client.actingFor("ann").subscribe(stream, ALL);
                RowCursor<Row> rows = client.queryCursor("SELECT id FROM s", List.of())) {
            List<Iterator<Long>> all =
                    List.of(
                            live.stream().map(Event::offset).iterator(),
                            client.events(stream, ReadOptions.DEFAULT)
                                    .map(Event::offset)
                                    .iterator(),
                            client.pages(stream, ReadOptions.DEFAULT.withMaxEvents(1))
                                    .map(Page::firstOffset)
                                    .iterator(),
                            rows.stream().map(row -> row.getLong(0)).iterator());
            for (Iterator<Long> offsets : all) {
                assertEquals(0, offsets.next());
                Thread.currentThread().interrupt();
                assertThrows(CallCancelledException.class, offsets::hasNext);
                assertTrue(Thread.interrupted());
                assertEquals(1, offsets.next());
            }
            client.close();
            for (Iterator<Long> offsets : all) {
                assertThrows(ClosedException.class, offsets::hasNext);
                assertThrows(ClosedException.class, offsets::hasNext);
            }
        }
    }

    /** A cursor whose query has failed keeps failing, instead of appearing complete. */
    @Test
    void aFailedCursorDoesNotEnd() {
        append(30_000);
        String sql = "SELECT zeroblob(200), json(iif(id < 29000, '1', '{')) FROM s";
        try (RowCursor<Row> rows = client.queryCursor(sql, List.of())) {
            assertThrows(QueryExecutionException.class, () -> rows.forEach(row -> {}));
            assertThrows(KimberliteException.class, rows.iterator()::hasNext);
        }
    }

    /** A rejected commit stops delivery even if its future was cancelled in the meantime. */
    @Test
    void anAbandonedCommitStillReportsALostLease() throws InterruptedException {
        append(10);
        try (NamedReader reader = client.reader("r", ALL)) {
            Iterator<Event> events = reader.iterator();
            Place place = events.next().nextPlace();
            client.deleteReader("r");
            BlockingQueue<Runnable> executor = new LinkedBlockingQueue<>();
            var commit = Call.start(reader.source().commit(place), executor::add);
            Runnable completion = executor.take();
            commit.cancel(false);
            completion.run();
            assertThrows(ReaderTakenException.class, events::hasNext);
        }
    }

    /** After a commit has shown that the lease is lost, buffered events are not delivered. */
    @Test
    void aLostLeaseStopsDelivery() throws InterruptedException {
        append(10);
        try (NamedReader reader = client.reader("r", ALL)) {
            Iterator<Event> events = reader.iterator();
            Event first = events.next();
            client.deleteReader("r");
            assertThrows(ReaderTakenException.class, () -> reader.commit(first));
            assertThrows(ReaderTakenException.class, events::hasNext);
            assertThrows(ReaderTakenException.class, events::hasNext);
            assertEquals(SubscriptionState.CLOSED, reader.state());
        }
        try (AsyncNamedReader reader = client.async().reader("a", ALL).join()) {
            Inbox inbox = Inbox.of(reader, 1);
            Event first = inbox.take();
            client.deleteReader("a");
            assertThrows(
                    ReaderTakenException.class,
                    () -> ScenarioOperations.joined(reader.commit(first)));
            inbox.subscription.request(1);
            assertThrows(ReaderTakenException.class, inbox::take);
        }
    }

    /** A commit that was started before the close is stored. */
    @Test
    void closeLetsACommitFinish() throws InterruptedException {
        append(20);
        for (int offset = 0; offset < 20; offset++) {
            CompletableFuture<Void> commit;
            try (AsyncNamedReader reader = client.async().reader("r", ALL).join()) {
                Event event = Inbox.of(reader, 1).take();
                assertEquals(offset, event.offset());
                commit = reader.commit(event);
            }
            commit.join();
        }
    }

    /** A reader that opens for a future that has timed out releases its name. */
    @Test
    void anAbandonedOpenKeepsNoLease() throws InterruptedException {
        BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
        try (KimberliteClient own =
                KimberliteClient.builder().addresses("memory:").executor(tasks::add).connect()) {
            CompletableFuture<AsyncNamedReader> opening = own.async().reader("r", ALL);
            Runnable completion = tasks.take();
            assertTrue(own.readers().get(0).active());
            assertThrows(CompletionException.class, opening.orTimeout(0, TimeUnit.SECONDS)::join);
            completion.run();
            own.reader("r", ALL).close();
        }
    }

    /** An event knows its transaction's end after the subscription has moved on. */
    @Test
    void bufferedEventsKnowTheirTransactionEnd() {
        append(2);
        append(2);
        try (Subscription plain = client.subscribe(stream, ALL);
                Subscription all = client.follow(ALL)) {
            for (Subscription live : List.of(plain, all)) {
                List<Event> events = live.stream().limit(4).toList();
                List<Boolean> ends = events.stream().map(Event::endsTransaction).toList();
                assertEquals(List.of(false, true, false, true), ends);
            }
        }
        Event read = client.read(stream, ReadOptions.DEFAULT).get(0);
        assertThrows(InvalidArgumentException.class, read::endsTransaction);
    }

    /** A later condition does not replace an earlier one. */
    @Test
    void conditionsAccumulate() {
        List<NewEvent> events = List.of(NewEvent.of("x").withSubject("a"));
        AppendOptions first = AppendOptions.DEFAULT.withConditions(new SubjectCondition("a", 0));
        AppendOptions both = first.withConditions(new SubjectCondition("b", 0));
        client.append(stream, events, both);
        assertThrows(OffsetMismatchException.class, () -> client.append(stream, events, both));
    }

    /** The callback runs after the backlog, and an exception from it loses no event. */
    @Test
    void theStateIsReportedInOrder() {
        append(2);
        append(1);
        SubscribeOptions options =
                ALL.withOnState(
                        state -> {
                            if (state == SubscriptionState.CAUGHT_UP) {
                                throw new IllegalStateException("caught up");
                            }
                        });
        try (Subscription live = client.subscribe(stream, options)) {
            assertEquals(SubscriptionState.CATCHING_UP, live.state());
            List<Boolean> ends = new ArrayList<>();
            assertThrows(
                    IllegalStateException.class,
                    () -> live.forEach(event -> ends.add(live.atTransactionEnd())));
            assertEquals(List.of(false, true, true), ends);
            assertEquals(SubscriptionState.CAUGHT_UP, live.state());
            append(1);
            assertEquals(3, live.nextPage(LONG).orElseThrow().firstOffset());
        }
        try (AsyncSubscription live = client.async().follow(options).join()) {
            Throwable error = assertThrows(CompletionException.class, () -> Collector.all(live));
            assertInstanceOf(IllegalStateException.class, error.getCause());
        }
    }

    /** A waiting subscriber learns that its server is gone. */
    @Test
    @DisabledOnOs(OS.WINDOWS)
    void aDisconnectIsReported(@TempDir Path directory) throws Exception {
        BlockingQueue<SubscriptionState> states = new LinkedBlockingQueue<>();
        try (TestServer server = new TestServer(directory);
                KimberliteClient remote = server.connect();
                AsyncSubscription live =
                        remote.async().follow(ALL.withOnState(states::add)).join()) {
            Inbox.of(live, 1);
            assertEquals(SubscriptionState.CAUGHT_UP, states.take());
            server.signal("KILL");
            assertEquals(SubscriptionState.DISCONNECTED, states.take());
            assertEquals(SubscriptionState.DISCONNECTED, live.state());
        }
    }

    /** One page serves several waiting threads. */
    @Test
    void noWaiterIsStranded() {
        try (Subscription live = client.subscribe(stream, ALL)) {
            List<CompletableFuture<Long>> waiters = new ArrayList<>();
            for (int i = 0; i < 4; i++) {
                waiters.add(
                        CompletableFuture.supplyAsync(
                                () -> live.iterator().next().offset(),
                                task -> new Thread(task).start()));
            }
            append(4);
            assertEquals(
                    List.of(0L, 1L, 2L, 3L),
                    waiters.stream().map(CompletableFuture::join).sorted().toList());
        }
    }
}

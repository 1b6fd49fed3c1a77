package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiConsumer;

/** How {@code consume} stops, and what it does with a handler's errors. */
class WorkerTest {
    private static final ConsumeOptions JOBS = ConsumeOptions.DEFAULT.withUnorderedStreams(true);
    private static final ConsumeOptions PARK = JOBS.withMaxAttempts(1);
    private static final ConsumeOptions QUICK = JOBS.withBackoff(Duration.ofMillis(1));
    private static final ConsumeOptions TIMED = PARK.withHandlerTimeout(Duration.ofMillis(1));
    private static final EventCodec<Paid> CODEC =
            new EventCodec<Paid>(EventFormat.records((text, type) -> Map.of(), value -> "{}"))
                    .withType("paid", Paid.class)
                    .withIgnored("noise");

    private final KimberliteClient client = KimberliteClient.connect("memory:");

    record Paid() {}

    @BeforeEach
    void append() {
        StreamId stream = client.createStream("s", DataClass.NON_PHI);
        for (String type : List.of("paid", "unknown", "noise", "paid")) {
            client.append(stream, NewEvent.of("{}").withType(type));
        }
    }

    @AfterEach
    void close() {
        client.close();
    }

    /** Interrupts the worker during the group's next event, and then runs a handler. */
    private List<Long> next(Handler<Event> then) {
        List<Long> seen = new ArrayList<>();
        client.consume(
                "g",
                PARK,
                event -> {
                    seen.add(event.offset());
                    Thread.currentThread().interrupt();
                    then.handle(event);
                });
        assertTrue(Thread.interrupted());
        assertEquals(0, client.groupStatus("g").workers());
        return seen;
    }

    /** After an interrupt, a handler's success is committed, and its failure does not count. */
    @Test
    void stopsDuringAHandler() {
        assertEquals(List.of(0L), next(event -> Thread.sleep(Long.MAX_VALUE)));
        assertEquals(List.of(0L), next(event -> {}));
        assertEquals(List.of(1L), next(event -> {}));
    }

    /**
     * In a backlog, pages have previews. A failure, a stop and an interrupt apply to the delivered
     * event, and each event is handled once, in order per subject.
     */
    @Test
    void handlesPreviews() {
        List<NewEvent> events = new ArrayList<>();
        List<Long> expected = new ArrayList<>();
        for (long offset = 0; offset < 300; offset++) {
            events.add(NewEvent.of("{}").withType("visit").withSubject("patient/" + offset % 7));
            expected.add(offset);
        }
        StreamId visits = client.createStream("visits", DataClass.NON_PHI);
        client.append(visits, events, AppendOptions.DEFAULT);
        List<Long> handled = new ArrayList<>();
        List<Long> failed = new ArrayList<>();
        ConsumeOptions options =
                QUICK.withFilter(EventFilter.ALL.withTypes("visit"))
                        .withOnError((error, event) -> failed.add(event.offset()));
        Handler<Event> handler =
                event -> {
                    assertTrue(event.endsTransaction());
                    if (event.offset() == 150 && failed.isEmpty()) {
                        throw new IOException();
                    }
                    handled.add(event.offset());
                    if (handled.size() == 200) {
                        Thread.currentThread().interrupt();
                    }
                };
        client.consume("g", options, handler);
        assertTrue(Thread.interrupted());
        assertEquals(200, handled.size());
        for (int limit : List.of(250, 300)) {
            client.consume("g", options.withStop(() -> handled.size() >= limit), handler);
            assertEquals(limit, handled.size());
        }
        // The sort is stable, so it keeps the order within each subject.
        Comparator<Long> bySubject = Comparator.comparingLong(offset -> offset % 7);
        expected.sort(bySubject);
        handled.sort(bySubject);
        assertEquals(expected, handled);
        assertEquals(List.of(150L), failed);
    }

    /** An idle worker ends normally with an interrupt, and fails when its client closes. */
    @Test
    void endsWhileIdle() {
        Thread worker = Thread.currentThread();
        client.consume("a", PARK.withOnState(s -> new Thread(worker::interrupt).start()), e -> {});
        assertTrue(Thread.interrupted());
        ConsumeOptions closing = PARK.withOnState(state -> new Thread(client::close).start());
        assertThrows(ClosedException.class, () -> client.consume("b", closing, event -> {}));
    }

    /** An Error or an exception from onError ends it. Only the Error counts as an attempt. */
    @Test
    void endsWithAFatalError() {
        Handler<Event> first = event -> assertEquals(0, event.offset());
        assertThrows(AssertionError.class, () -> client.consume("g", PARK, first));
        ConsumeOptions fatal =
                PARK.withOnError(
                        (error, event) -> {
                            throw new IllegalStateException(error);
                        });
        Handler<Event> failing = event -> client.read("missing");
        assertThrows(IllegalStateException.class, () -> client.consume("g", fatal, failing));
        assertEquals(List.of(2L), next(event -> {}));
        assertEquals(List.of("WorkerLost"), parked());
    }

    /** A stop and a cancelled future let the handler finish, and commit its event. */
    @Test
    void stopsWithoutAnInterrupt() throws InterruptedException {
        var stop = new AtomicBoolean();
        client.consume("g", PARK.withStop(stop::get), event -> stop.set(true));
        var thread = new CompletableFuture<Thread>();
        var cancelled = new CountDownLatch(1);
        Handler<Event> slow =
                event -> {
                    thread.complete(Thread.currentThread());
                    cancelled.await();
                };
        var ended = client.async().consume("g", PARK, slow);
        Thread worker = thread.join();
        ended.cancel(true);
        cancelled.countDown();
        worker.join();
        assertEquals(List.of(2L), next(event -> {}));
    }

    /** An interrupt stops the worker however deeply the handler has wrapped it. */
    @Test
    void findsAWrappedInterrupt() {
        var wrapped = new IllegalStateException(new IOException(new InterruptedException()));
        client.consume(
                "g",
                PARK,
                event -> {
                    throw wrapped;
                });
        assertTrue(Thread.interrupted());
        assertEquals(List.of(), parked());
    }

    /** A filter by type also selects the old types that convert to it, and no others. */
    @Test
    void includesUpcastTypes() {
        record Billed() {}
        var codec =
                new EventCodec<Object>(EventFormat.records((text, type) -> Map.of(), value -> "{}"))
                        .withType("billed", Billed.class)
                        .withType("paid", Paid.class)
                        .withUpcaster("v1", Paid.class, old -> new Billed())
                        .withUpcaster("settled", Paid.class, old -> old);
        for (String type : List.of("v1", "settled", "billed")) {
            client.append("s", NewEvent.of("{}").withType(type));
        }
        List<Long> seen = new ArrayList<>();
        var options =
                PARK.withFilter(EventFilter.ALL.withTypes("billed"))
                        .withStop(() -> seen.contains(6L));
        client.consume("g", options, codec.handler((value, event) -> seen.add(event.offset())));
        assertEquals(List.of(4L, 6L), seen);
        seen.clear();
        client.consumeBatches(
                "h",
                options,
                codec.batchHandler(batch -> batch.forEach(one -> seen.add(one.event().offset()))));
        assertEquals(List.of(4L, 6L), seen);
    }

    /** Failures of the handler and the codec are parked with their type. */
    @Test
    void parksFailures() {
        Handler.Typed<Paid> failing =
                (paid, event) -> {
                    throw event.offset() == 3 ? new InterruptedException() : new IOException("Ada");
                };
        client.consume("g", PARK, CODEC.handler(failing));
        assertTrue(Thread.interrupted());
        assertEquals(
                List.of("java.io.IOException", "com.kimberlite.EventDecodeException"), parked());
    }

    private List<String> parked() {
        return client.groupStatus("g").parked().stream().map(ParkedEvent::errorType).toList();
    }

    /** Fails one call with each error, stops in the next call, and returns the calls' offsets. */
    private List<Long> failWith(ConsumeOptions options, Exception... errors) {
        List<Long> seen = new ArrayList<>();
        client.consume(
                "g",
                options,
                event -> {
                    seen.add(event.offset());
                    if (seen.size() <= errors.length) {
                        throw errors[seen.size() - 1];
                    }
                    Thread.currentThread().interrupt();
                });
        assertTrue(Thread.interrupted());
        return seen;
    }

    /** An outage does not count, even if it is wrapped, and onError sees it. */
    @Test
    void retriesLater() {
        List<Exception> reported = new ArrayList<>();
        var options = QUICK.withMaxAttempts(1).withOnError((error, event) -> reported.add(error));
        Exception plain = new RetryLaterException("down");
        Exception wrapped = new CompletionException(new RetryLaterException(new IOException()));
        assertEquals(List.of(0L, 0L, 0L), failWith(options, plain, wrapped));
        assertEquals(List.of(plain, wrapped), reported);
        assertEquals(List.of(), parked());
    }

    /** Without a limit on attempts, the signal parks an event with the type of its cause. */
    @Test
    void parksAtOnce() {
        failWith(QUICK, new ParkEventException(new IOException()), new ParkEventException());
        assertEquals(List.of("java.io.IOException", "com.kimberlite.ParkEventException"), parked());
    }

    /** A signal from onError classifies the failure, and overrides the handler's signal. */
    @Test
    void classifiesInOnError() {
        BiConsumer<Exception, Event> classify =
                (error, event) -> {
                    throw error instanceof IOException
                            ? new RetryLaterException(error)
                            : new ParkEventException();
                };
        var options = QUICK.withMaxAttempts(1).withOnError(classify);
        Exception overridden = new RetryLaterException(new ArithmeticException());
        assertEquals(List.of(0L, 0L, 1L), failWith(options, new IOException(), overridden));
        assertEquals(List.of("java.lang.ArithmeticException"), parked());
    }

    /** The cancellation of something that a handler waits for does not stop the worker. */
    @Test
    void countsCancellations() {
        failWith(
                PARK,
                new CancellationException(),
                new ExecutionException(new InterruptedException()),
                new CallCancelledException("cancelled"));
        assertEquals(3, parked().size());
    }

    /** An interrupt stops the worker even if the handler wraps it in a signal. */
    @Test
    void stopsInsideASignal() {
        Exception wrapped = new ParkEventException(new IOException(new InterruptedException()));
        assertEquals(List.of(0L), failWith(PARK, wrapped));
        assertEquals(List.of(), parked());
    }

    private static void awaitInterrupt() {
        assertThrows(InterruptedException.class, new CountDownLatch(1)::await);
    }

    /** The deadline's interrupt fails a call, and does not stop the worker or hide a stop. */
    @Test
    void interruptsAtTheDeadline() {
        Thread worker = Thread.currentThread();
        List<Long> ended = new ArrayList<>();
        client.consume(
                "g",
                TIMED,
                event -> {
                    awaitInterrupt();
                    if (event.offset() == 2) {
                        worker.interrupt();
                        awaitInterrupt();
                    }
                    ended.add(event.offset());
                    Thread.currentThread().interrupt();
                    if (event.offset() != 1) {
                        throw new InterruptedException();
                    }
                });
        assertTrue(Thread.interrupted());
        assertEquals(List.of(0L, 1L, 2L), ended);
        assertEquals("HandlerTimeout", parked().get(0));
    }

    /** A call that ends before its deadline has the same effects as one without a deadline. */
    @Test
    void endsBeforeTheDeadline() {
        ConsumeOptions patient = PARK.withHandlerTimeout(Duration.ofHours(1));
        assertEquals(List.of(0L, 1L), failWith(patient, new IOException()));
        assertEquals(List.of("java.io.IOException"), parked());
        assertThrows(
                AssertionError.class, () -> client.consume("g", patient, e -> assertTrue(false)));
        assertFalse(Thread.interrupted());
    }

    /** A batch that fails is split, and a typed handler gets neither ignored events nor none. */
    @Test
    void consumesBatches() {
        List<Object> calls = new ArrayList<>();
        Handler<List<Event>> handler =
                CODEC.batchHandler(
                        batch -> {
                            assertEquals(new Paid(), batch.get(0).value());
                            calls.add(batch.stream().map(one -> one.event().offset()).toList());
                            if (batch.get(batch.size() - 1).event().offset() == 3) {
                                Thread.currentThread().interrupt();
                            }
                        });
        client.consumeBatches(
                "g", PARK.withOnError((e, first) -> calls.add(first.offset())), handler);
        assertTrue(Thread.interrupted());
        assertEquals(List.of(0L, List.of(0L), 1L, List.of(3L)), calls);
        assertEquals(List.of("com.kimberlite.EventDecodeException"), parked());
    }

    /** An asynchronous worker takes batches of the given size, and a caller can wait for it. */
    @Test
    void consumesBatchesAsynchronously() {
        long position = client.append("s", NewEvent.of("{}")).position();
        List<Integer> sizes = new CopyOnWriteArrayList<>();
        var ended =
                client.async().consumeBatches("g", PARK.withBatchSize(3), b -> sizes.add(b.size()));
        client.async().waitForReader("g", position).join();
        ended.cancel(true);
        assertEquals(List.of(3, 2), sizes);
    }

    /** Invalid arguments are rejected. */
    @Test
    void rejectsInvalidArguments() {
        assertThrows(NullPointerException.class, () -> client.consume("g", PARK, null));
        ConsumeOptions batches = PARK.withBatchSize(2);
        assertThrows(InvalidArgumentException.class, () -> client.consume("g", batches, e -> {}));
        assertThrows(InvalidArgumentException.class, () -> PARK.withPartitions(-1));
        assertThrows(InvalidArgumentException.class, () -> PARK.withBackoff(Duration.ofNanos(-1)));
    }

    /** An asynchronous worker leaves when its future is cancelled, and reports its failure. */
    @Test
    void runsAsynchronously() throws InterruptedException {
        var thread = new CompletableFuture<Thread>();
        var ended = client.async().consume("g", PARK, e -> thread.complete(Thread.currentThread()));
        Thread worker = thread.join();
        ended.cancel(true);
        worker.join();
        assertEquals(0, client.groupStatus("g").workers());
        client.close();
        var closed = client.async().consume("g", PARK, event -> {});
        assertEquals(ClosedException.class, closed.handle((value, e) -> e).join().getClass());
    }
}

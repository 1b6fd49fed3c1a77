package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** How {@code consume} stops, and what it does with a handler's errors. */
class WorkerTest {
    private static final ConsumeOptions PARK = ConsumeOptions.DEFAULT.withMaxAttempts(1);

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

    /** An idle worker ends normally with an interrupt, and fails when its client closes. */
    @Test
    void endsWhileIdle() {
        Thread worker = Thread.currentThread();
        client.consume("a", PARK.withOnState(s -> new Thread(worker::interrupt).start()), e -> {});
        assertTrue(Thread.interrupted());
        ConsumeOptions closing = PARK.withOnState(state -> new Thread(client::close).start());
        assertThrows(ClosedException.class, () -> client.consume("b", closing, event -> {}));
    }

    /** An Error or an exception from onError ends it, and only earlier events are committed. */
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
        assertEquals(List.of(1L), next(event -> {}));
    }

    /** Failures of the handler and the codec are parked with their type. */
    @Test
    void parksFailures() {
        EventFormat format = EventFormat.records((text, type) -> Map.of(), value -> "{}");
        var codec = new EventCodec<Paid>(format).withType("paid", Paid.class).withIgnored("noise");
        Handler.Typed<Paid> failing =
                (paid, event) -> {
                    throw event.offset() == 3 ? new InterruptedException() : new IOException("Ada");
                };
        client.consume("g", PARK, codec.handler(failing));
        assertTrue(Thread.interrupted());
        assertEquals(
                List.of("java.io.IOException", "com.kimberlite.EventDecodeException"),
                client.groupStatus("g").parked().stream().map(ParkedEvent::errorType).toList());
    }

    /** Invalid arguments are rejected. */
    @Test
    void rejectsInvalidArguments() {
        assertThrows(NullPointerException.class, () -> client.consume("g", PARK, null));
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

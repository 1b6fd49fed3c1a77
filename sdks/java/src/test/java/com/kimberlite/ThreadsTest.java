package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import static java.nio.charset.StandardCharsets.UTF_8;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.Stream;

/** Tests of platform and virtual threads: many at once, interrupted, and during a close. */
class ThreadsTest {
    private static final int CALLERS = 1_000;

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

    /** Creates platform threads or virtual threads. */
    interface Threads extends Callable<ExecutorService> {}

    static Stream<Threads> kinds() {
        return Stream.of(
                Executors::newCachedThreadPool, Executors::newVirtualThreadPerTaskExecutor);
    }

    /**
     * A thousand virtual threads wait for events, while another thousand append and read. If a
     * waiting call occupied its carrier thread, the others would find none free, and time out.
     */
    @Test
    void virtualThreadsDoNotPinCarriers() throws Exception {
        ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor();
        StreamId signal = client.createStream("signal", DataClass.NON_PHI);
        List<Future<String>> waiting = new ArrayList<>();
        for (int i = 0; i < CALLERS; i++) {
            waiting.add(
                    threads.submit(
                            () -> {
                                try (Subscription events =
                                        client.subscribe(signal, SubscribeOptions.DEFAULT)) {
                                    return events.iterator().next().text();
                                }
                            }));
        }
        List<Future<Long>> appends = new ArrayList<>();
        for (int i = 0; i < CALLERS; i++) {
            byte[] event = String.valueOf(i).getBytes(UTF_8);
            appends.add(
                    threads.submit(
                            () -> {
                                long offset = client.append(stream, event).firstOffset();
                                return client.read(
                                                        stream,
                                                        ReadOptions.DEFAULT
                                                                .withFromOffset(offset)
                                                                .withMaxEvents(1))
                                                .firstOffset()
                                        - offset;
                            }));
        }
        for (Future<Long> append : appends) {
            assertEquals(0, append.get());
        }
        client.append(signal, "go".getBytes(UTF_8));
        for (Future<String> one : waiting) {
            assertEquals("go", one.get());
        }
        threads.shutdown();
    }

    /** An interrupt ends an infinite wait; the thread remains interrupted, and nothing is lost. */
    @ParameterizedTest
    @MethodSource("kinds")
    void interruptsEndAWait(Threads kind) throws Exception {
        ExecutorService threads = kind.call();
        try (Subscription subscription = client.subscribe(stream, SubscribeOptions.DEFAULT)) {
            CountDownLatch begun = new CountDownLatch(1);
            CountDownLatch ended = new CountDownLatch(1);
            Future<Boolean> waiting =
                    threads.submit(
                            () -> {
                                begun.countDown();
                                try {
                                    subscription.iterator().next();
                                    return false;
                                } catch (CallCancelledException e) {
                                    return Thread.interrupted();
                                } finally {
                                    ended.countDown();
                                }
                            });
            begun.await();
            threads.shutdownNow();
            ended.await();
            assertTrue(waiting.get());
            client.append(stream, "kept".getBytes(UTF_8));
            assertEquals("kept", subscription.iterator().next().text());
        }
    }

    /** A client can be closed on an interrupted thread, as in a {@code finally}. */
    @ParameterizedTest
    @MethodSource("kinds")
    void interruptedThreadsCanClose(Threads kind) throws Exception {
        ExecutorService threads = kind.call();
        Future<Boolean> closed =
                threads.submit(
                        () -> {
                            KimberliteClient own = KimberliteClient.connect("memory:");
                            Thread.currentThread().interrupt();
                            own.close();
                            return Thread.interrupted();
                        });
        assertTrue(closed.get());
        threads.shutdown();
    }

    /**
     * Calls that are pending when the client is closed end at once with ClosedException, on every
     * thread.
     */
    @ParameterizedTest
    @MethodSource("kinds")
    void closingEndsPendingCalls(Threads kind) throws Exception {
        ExecutorService threads = kind.call();
        // A read with a position that is never reached waits until its deadline.
        KimberliteClient patient =
                client.withMinPosition(1_000_000).withTimeout(Duration.ofMinutes(10));
        List<Future<Page>> reads = new ArrayList<>();
        CountDownLatch begun = new CountDownLatch(20);
        for (int i = 0; i < 20; i++) {
            reads.add(
                    threads.submit(
                            () -> {
                                begun.countDown();
                                return patient.read(stream);
                            }));
        }
        begun.await();
        client.close();
        for (Future<Page> read : reads) {
            ExecutionException error = assertThrows(ExecutionException.class, read::get);
            assertInstanceOf(ClosedException.class, error.getCause());
        }
        threads.shutdown();
    }

    /** Threads that call, open and close at the same time get results or ClosedException. */
    @ParameterizedTest
    @MethodSource("kinds")
    void closeRacesWithCalls(Threads kind) throws Exception {
        ExecutorService threads = kind.call();
        for (int round = 0; round < 20; round++) {
            KimberliteClient shared = KimberliteClient.connect("memory:");
            StreamId events = shared.createStream("events", DataClass.NON_PHI);
            List<Future<Integer>> callers = new ArrayList<>();
            for (int i = 0; i < 8; i++) {
                callers.add(threads.submit(() -> callUntilClosed(shared, events)));
            }
            shared.append(events, new byte[1]);
            shared.close();
            for (Future<Integer> caller : callers) {
                assertTrue(caller.get() >= 0);
            }
        }
        threads.shutdown();
    }

    private static int callUntilClosed(KimberliteClient client, StreamId stream) {
        int calls = 0;
        try {
            while (true) {
                client.append(stream, new byte[10]);
                client.read(stream);
                client.query("SELECT COUNT(*) FROM events");
                calls++;
            }
        } catch (ClosedException e) {
            return calls;
        }
    }
}

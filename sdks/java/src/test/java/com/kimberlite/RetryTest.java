package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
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
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** Tests that a write which Java times out or cancels can be retried exactly once. */
class RetryTest {
    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("s", DataClass.NON_PHI);

    @AfterEach
    void close() {
        client.close();
    }

    /** After orTimeout or an interrupt, the exception's key makes a retry safe. */
    @Test
    @DisabledOnOs(OS.WINDOWS)
    void theExceptionHasTheKey(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory);
                KimberliteClient remote = server.connect()) {
            StreamId id = remote.createStream("s", DataClass.NON_PHI);
            NewEvent event = NewEvent.of("once");
            StreamAppend part = StreamAppend.of(id, event);
            remote.append(id, event);

            suspend(server, remote);
            AppendOptions append = afterTimeout(remote.async().append(id, event));
            AppendOptions transaction = afterTimeout(remote.async().transact(part));
            Thread.currentThread().interrupt();
            KimberliteException interrupted =
                    assertThrows(CallCancelledException.class, () -> remote.append(id, event));
            assertTrue(Thread.interrupted());
            server.signal("CONT");

            remote.append(id, List.of(event), append);
            remote.transact(List.of(part), List.of(), transaction);
            remote.append(
                    id,
                    List.of(event),
                    AppendOptions.DEFAULT.withKey(interrupted.appendKey().orElseThrow()));
            assertEquals(4, remote.stream(id).nextOffset());
        }
    }

    /** A command whose outcome is unknown fails with the append's key instead of running again. */
    @Test
    @DisabledOnOs(OS.WINDOWS)
    void anInterruptedCommandIsNotRetried(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory);
                KimberliteClient remote = server.connect()) {
            AggregateId id = AggregateId.ofStream(remote.createStream("s", DataClass.NON_PHI));
            var counter = new Aggregate<>(EventCodecTest.JACKSON, () -> 0, (n, event) -> n + 1);
            List<Record> events = List.of(new EventCodecTest.Closed());
            counter.execute(remote, id, count -> events);
            Function<Integer, List<? extends Record>> decide =
                    count -> {
                        assertDoesNotThrow(() -> suspend(server, remote));
                        Thread.currentThread().interrupt();
                        return events;
                    };
            KimberliteException failure =
                    assertThrows(
                            CallCancelledException.class,
                            () -> counter.execute(remote, id, decide));
            assertTrue(Thread.interrupted());
            assertTrue(failure.appendKey().isPresent());
        }
    }

    private static void suspend(TestServer server, KimberliteClient remote) throws Exception {
        server.signal("STOP");
        // The signal takes effect asynchronously.
        KimberliteClient hurried = remote.withTimeout(Duration.ofMillis(100));
        assertThrows(
                TimedOutException.class,
                () -> {
                    while (true) {
                        hurried.streams();
                    }
                });
    }

    private static AppendOptions afterTimeout(CompletableFuture<?> write) {
        Throwable error =
                assertThrows(
                        CompletionException.class,
                        write.orTimeout(100, TimeUnit.MILLISECONDS)::join);
        AppendTimeoutException timeout =
                assertInstanceOf(AppendTimeoutException.class, error.getCause());
        return AppendOptions.DEFAULT.withKey(timeout.appendKey().orElseThrow());
    }

    /** A timeout does not wait for a busy executor, and does not hide a known result. */
    @Test
    void aTimeoutKeepsAKnownResult() throws InterruptedException {
        BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
        try (KimberliteClient own =
                KimberliteClient.builder().addresses("memory:").executor(tasks::add).connect()) {
            CompletableFuture<AppendResult> append =
                    own.async().append(own.createStream("s", DataClass.NON_PHI), new byte[1]);
            Runnable late = tasks.take();
            assertEquals(1, append.orTimeout(1, TimeUnit.MILLISECONDS).join().count());
            late.run();
        }
    }

    /** An idempotent append can be repeated after its future was cancelled. */
    @Test
    void aCancelledIdempotentAppendIsRepeatable() {
        AppendOptions options = AppendOptions.DEFAULT.withIdempotent(true);
        for (int i = 0; i < 50; i++) {
            List<NewEvent> events = List.of(NewEvent.of("paid").withEventId("payment-" + i));
            client.async().append(stream, events, options).cancel(true);
            assertEquals(i, client.append(stream, events, options).firstOffset());
        }
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.util.Collections;
import java.util.List;
import java.util.Optional;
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

    /** After orTimeout, the exception's key makes a retry safe, for appends and transactions. */
    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aTimeoutHasTheKey(boolean transaction) {
        // The batch is large so that timeouts fall while it is being committed.
        List<NewEvent> events = Collections.nCopies(1000, NewEvent.of(new byte[200]));
        List<StreamAppend> appends = List.of(StreamAppend.ofEvents(stream, events));
        Function<AppendOptions, CompletableFuture<?>> write =
                options ->
                        transaction
                                ? client.async().transact(appends, List.of(), options)
                                : client.async().append(stream, events, options);
        long writes = 0;
        for (int keys = 0; keys < 3; writes++) {
            assertTrue(writes < 1000, "no timeout had a key");
            try {
                write.apply(AppendOptions.DEFAULT).orTimeout(0, TimeUnit.SECONDS).join();
            } catch (CompletionException e) {
                Optional<AppendKey> key =
                        assertInstanceOf(AppendTimeoutException.class, e.getCause()).appendKey();
                keys += key.isPresent() ? 1 : 0;
                write.apply(key.map(AppendOptions.DEFAULT::withKey).orElse(AppendOptions.DEFAULT))
                        .join();
            }
        }
        assertEquals(writes * events.size(), client.stream(stream).nextOffset());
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

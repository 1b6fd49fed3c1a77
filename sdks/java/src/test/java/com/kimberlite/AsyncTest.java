package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import static java.nio.charset.StandardCharsets.UTF_8;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Flow;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** Tests of futures and publishers. */
class AsyncTest {
    private KimberliteClient client;
    private AsyncKimberliteClient async;
    private StreamId stream;

    @BeforeEach
    void connect() {
        client = KimberliteClient.builder().addresses("memory:").connectAsync().join();
        async = client.async();
        stream = client.createStream("events", DataClass.NON_PHI);
    }

    @AfterEach
    void close() {
        client.close();
    }

    private static byte[] bytes(int i) {
        return String.valueOf(i).getBytes(UTF_8);
    }

    /** Ten thousand simultaneous appends all complete, in the order in which they were started. */
    @Test
    void manyCallsAtOnce() {
        List<CompletableFuture<AppendResult>> appends =
                IntStream.range(0, 10_000).mapToObj(i -> async.append(stream, bytes(i))).toList();
        for (int i = 0; i < appends.size(); i++) {
            assertEquals(i, appends.get(i).join().firstOffset());
        }
        assertEquals(
                "9999",
                async.read(stream, ReadOptions.DEFAULT.withFromOffset(9_999).withMaxEvents(1))
                        .join()
                        .get(0)
                        .text());
    }

    /** Cancelling a future stops its call in the library, so that closing does not have to wait. */
    @Test
    void cancellingStopsTheCall() {
        String endless =
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT MAX(i) FROM"
                        + " n";
        CompletableFuture<QueryResult<Row>> query = async.query(endless);
        assertTrue(query.cancel(true));
        assertThrows(CancellationException.class, query::join);
        CompletableFuture<QueryResult<Row>> late =
                async.query(endless).orTimeout(10, TimeUnit.MILLISECONDS);
        CompletionException error = assertThrows(CompletionException.class, late::join);
        assertInstanceOf(TimeoutException.class, error.getCause());
        // The database runs two statements at a time, so a third one shows that both have stopped.
        assertEquals(1, client.query("SELECT 1").get(0).getLong(0));
    }

    /** The future's exception has the error as its cause, also if the call could not be started. */
    @Test
    void failuresAreTyped() {
        CompletionException error =
                assertThrows(CompletionException.class, () -> async.stream("none").join());
        assertInstanceOf(StreamNotFoundException.class, error.getCause());
        client.close();
        error = assertThrows(CompletionException.class, () -> async.stream("none").join());
        assertInstanceOf(ClosedException.class, error.getCause());
    }

    /** A dependent stage may wait for other calls, however few threads there are. */
    @Test
    void stepsMayWait() {
        List<CompletableFuture<Integer>> steps =
                IntStream.range(0, 100)
                        .mapToObj(
                                i ->
                                        async.append(stream, bytes(i))
                                                .thenApply(done -> async.streams().join().size()))
                        .toList();
        steps.forEach(step -> assertEquals(1, step.join()));
    }

    /**
     * The user's executor runs dependent stages; if it has been shut down, results are not lost.
     */
    @Test
    void theExecutorIsTheUsers() {
        var executor =
                java.util.concurrent.Executors.newSingleThreadExecutor(r -> new Thread(r, "mine"));
        try (KimberliteClient own =
                KimberliteClient.builder().addresses("memory:").executor(executor).connect()) {
            // If the call has completed before the stage is attached, the caller runs the stage.
            String thread =
                    own.async()
                            .streams()
                            .thenApplyAsync(s -> Thread.currentThread().getName())
                            .join();
            assertEquals("mine", thread);
            executor.shutdown();
            assertEquals(List.of(), own.async().streams().join());
        }
    }

    /** A publisher delivers every event once, in order, and no more than were requested. */
    @Test
    void publishersRespectTheDemand() {
        client.append(stream, IntStream.range(0, 100).mapToObj(AsyncTest::bytes).toList());
        List<Event> events =
                Collector.all(async.events(stream, ReadOptions.DEFAULT.withFromOffset(10)));
        assertEquals(
                IntStream.range(10, 100).mapToObj(String::valueOf).toList(),
                events.stream().map(Event::text).toList());
        KimberliteException error =
                assertThrows(
                        KimberliteException.class,
                        () -> Collector.all(async.events(new StreamId(4711), ReadOptions.DEFAULT)));
        assertInstanceOf(StreamNotFoundException.class, error);
    }

    /** Nothing is lost if more events are requested on another thread during delivery. */
    @Test
    void publishersAcceptRequestsFromAnyThread() {
        client.append(stream, IntStream.range(0, 25_000).mapToObj(AsyncTest::bytes).toList());
        List<Event> events =
                Collector.all(async.events(stream, ReadOptions.DEFAULT), ForkJoinPool.commonPool());
        assertEquals(25_000, events.size());
        assertEquals("24999", events.get(24_999).text());
    }

    /** A live publisher delivers later events, and nothing after it was cancelled. */
    @Test
    void livePublishersCanBeCancelled() throws InterruptedException {
        CountDownLatch three = new CountDownLatch(3);
        AtomicReference<Throwable> failure = new AtomicReference<>();
        async.subscribe(stream, SubscribeOptions.DEFAULT)
                .join()
                .subscribe(
                        new Flow.Subscriber<>() {
                            private Flow.Subscription subscription;

                            @Override
                            public void onSubscribe(Flow.Subscription subscription) {
                                this.subscription = subscription;
                                subscription.request(Long.MAX_VALUE);
                            }

                            @Override
                            public void onNext(Event event) {
                                three.countDown();
                                if (event.offset() == 2) {
                                    subscription.cancel();
                                } else if (event.offset() > 2) {
                                    failure.set(new AssertionError("it was cancelled"));
                                }
                            }

                            @Override
                            public void onError(Throwable error) {
                                failure.set(error);
                            }

                            @Override
                            public void onComplete() {}
                        });
        for (int i = 0; i < 10; i++) {
            client.append(stream, bytes(i));
        }
        three.await();
        client.close();
        assertEquals(null, failure.get());
    }

    /** Every single operation of the blocking client also exists in the asynchronous client. */
    @Test
    void bothClientsHaveTheSameMethods() {
        // Iteration is done with publishers there, and the others are not operations.
        Set<String> others =
                Set.of(
                        "pages",
                        "forEachPage",
                        "queryCursor",
                        "async",
                        "close",
                        "withTimeout",
                        "withMinPosition",
                        "withStaleReads");
        assertEquals(
                signatures(KimberliteClient.class).stream()
                        .filter(
                                name ->
                                        others.stream()
                                                .noneMatch(other -> name.startsWith(other + "(")))
                        .filter(name -> !name.equals("read(StreamId)"))
                        .collect(Collectors.toSet()),
                signatures(AsyncKimberliteClient.class));
    }

    private static Set<String> signatures(Class<?> type) {
        return Arrays.stream(type.getDeclaredMethods())
                .filter(method -> Modifier.isPublic(method.getModifiers()))
                .filter(method -> !Modifier.isStatic(method.getModifiers()))
                .map(AsyncTest::signature)
                .collect(Collectors.toSet());
    }

    private static String signature(Method method) {
        return Arrays.stream(method.getParameterTypes())
                .map(Class::getSimpleName)
                .collect(Collectors.joining(", ", method.getName() + "(", ")"));
    }
}

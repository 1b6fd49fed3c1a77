package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Queue;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.LongStream;

/** Consumers of a named reader that are interrupted, cancelled, closed and reopened at random. */
class ConsumerStressTest {
    private static final int ROUNDS = Programs.LONG ? 400 : 25;

    private final Queue<Long> delivered = new ConcurrentLinkedQueue<>();
    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("s", DataClass.NON_PHI);

    @AfterEach
    void close() {
        client.close();
    }

    /** Every event is delivered once and in order, none after a close, and no lease remains. */
    @ParameterizedTest
    @ValueSource(longs = {1, 2, 3})
    void everyEventIsDeliveredOnce(long seed) throws Exception {
        Random random = new Random(seed);
        for (int round = 0; round < ROUNDS; round++) {
            CompletableFuture<AsyncNamedReader> abandoned =
                    client.async().reader("r", SubscribeOptions.DEFAULT);
            LockSupport.parkNanos(random.nextInt(500_000));
            if (!abandoned.cancel(true)) {
                abandoned.join().close();
            }
            Place place = random.nextBoolean() ? withThreads(random) : withSubscriber(random);
            catchUp(place);
        }
        long end = client.stream(stream).nextOffset();
        assertEquals(
                LongStream.range(0, end).boxed().toList(), delivered.stream().sorted().toList());
        while (client.readers().get(0).active()) {
            Thread.sleep(1);
        }
    }

    private void append(Random random) {
        client.append(stream, Collections.nCopies(1 + random.nextInt(200), new byte[1]));
    }

    /** Reopens the reader, skips what was delivered but not committed, and takes the rest. */
    private void catchUp(Place reached) {
        long last = client.append(stream, new byte[1]).firstOffset();
        try (NamedReader reader = client.reader("r", SubscribeOptions.DEFAULT)) {
            for (Event event : reader) {
                if (event.position() > reached.position()
                        || (event.position() == reached.position()
                                && event.offset() >= reached.offset())) {
                    delivered.add(event.offset());
                }
                if (event.offset() == last) {
                    reader.commit(event);
                    return;
                }
            }
        }
    }

    private Place withThreads(Random random) throws Exception {
        NamedReader reader = client.reader("r", SubscribeOptions.DEFAULT);
        List<FutureTask<Void>> tasks = new ArrayList<>();
        List<Thread> threads = new ArrayList<>();
        for (int i = 0; i < 3; i++) {
            Random own = new Random(random.nextLong());
            tasks.add(new FutureTask<>(() -> consume(reader, own), null));
            threads.add(new Thread(tasks.get(i)));
            threads.get(i).start();
        }
        for (int step = random.nextInt(12); step >= 0; step--) {
            append(random);
            threads.get(random.nextInt(threads.size())).interrupt();
            reader.commit(reader.place());
        }
        append(random);
        reader.close();
        // An event that is delivered after this would be counted twice.
        Place reached = reader.place();
        for (FutureTask<Void> task : tasks) {
            task.get();
        }
        return reached;
    }

    private void consume(NamedReader reader, Random random) {
        List<Long> offsets = new ArrayList<>();
        Consumer<Event> record = event -> offsets.add(event.offset());
        while (reader.state() != SubscriptionState.CLOSED) {
            try {
                switch (random.nextInt(8)) {
                    case 0 ->
                            reader.nextPage(Duration.ofMillis(random.nextInt(3)))
                                    .ifPresent(page -> page.forEach(record));
                    case 1 -> {
                        boolean _ = reader.iterator().hasNext();
                    }
                    default -> reader.stream().limit(random.nextInt(20)).forEach(record);
                }
            } catch (CallCancelledException e) {
                assertTrue(Thread.interrupted());
            } catch (ClosedException e) {
                break;
            }
        }
        assertEquals(offsets.stream().sorted().toList(), offsets);
        delivered.addAll(offsets);
    }

    private Place withSubscriber(Random random) throws InterruptedException {
        AsyncNamedReader reader = client.async().reader("r", SubscribeOptions.DEFAULT).join();
        Inbox inbox = Inbox.of(reader, 1 + random.nextInt(300));
        append(random);
        Event event = inbox.take();
        delivered.add(event.offset());
        append(random);
        if (random.nextBoolean()) {
            inbox.subscription.cancel();
        }
        CompletableFuture<Void> commit = reader.commit(event);
        reader.close();
        Place reached = reader.place();
        commit.join();
        // The subscriber must have received everything before that place.
        for (long offset = event.offset() + 1; offset < reached.offset(); offset++) {
            event = inbox.take();
            assertEquals(offset, event.offset());
            delivered.add(offset);
        }
        return event.nextPlace();
    }
}

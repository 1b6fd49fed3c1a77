package com.kimberlite;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;

/**
 * Calls and connects many times, and fails if the process has grown; its heap must have a fixed
 * size.
 */
final class Leaks {
    /** An allowance for compiled code, statistics and the allocator's reserves. */
    private static final long GROWTH_KB = 32_000;

    private Leaks() {}

    public static void main(String[] arguments) throws IOException {
        int calls = Integer.parseInt(arguments[0]);
        int connects = Integer.parseInt(arguments[1]);
        // Warms up first, so that everything that is allocated once exists before measuring.
        connect(Math.min(connects, 100));
        call(Math.min(calls, 10_000));
        long before = residentKb();
        connect(connects);
        long connected = residentKb();
        call(calls);
        long after = residentKb();
        System.out.printf(
                "%d KB, after %d connects %d KB, after %d calls %d KB%n",
                before, connects, connected, calls, after);
        if (after - before > GROWTH_KB) {
            System.exit(1);
        }
    }

    private static void connect(int times) {
        for (int i = 0; i < times; i++) {
            try (KimberliteClient client = KimberliteClient.connect("memory:")) {
                client.createStream("events", DataClass.NON_PHI);
            }
        }
    }

    /** Makes every kind of call, including failed and cancelled ones. */
    private static void call(int times) {
        for (int round = 0; round < times; round += 1_000) {
            // An in-memory database grows with its events, so this uses a new one each time.
            try (KimberliteClient client = KimberliteClient.connect("memory:")) {
                StreamId stream = client.createStream("events", DataClass.NON_PHI);
                // Large enough that pages which are not freed are noticed even in a short run.
                client.append(stream, List.of(new byte[100_000], new byte[10]));
                for (int i = 0; i < 100; i++) {
                    mixed(client, stream);
                }
            }
        }
    }

    /** Makes one call of each kind. */
    private static void mixed(KimberliteClient client, StreamId stream) {
        client.append(stream, new byte[100]);
        client.forEachPage(
                stream, ReadOptions.DEFAULT.withMaxEvents(10), page -> page.forEach(Event::size));
        Page first = client.async().read(stream, ReadOptions.DEFAULT.withMaxEvents(10)).join();
        // Converting the large event takes longer than all other calls together.
        NewEvent.fromCloudEvents(first.get(Programs.LONG ? 0 : 1).toCloudEvent("/events"));
        client.async().read(stream, ReadOptions.DEFAULT.withMaxEvents(10)).cancel(true);
        client.query("SELECT data, text FROM events LIMIT 5").get(0).get(0);
        client.events(stream, ReadOptions.DEFAULT).limit(2).forEach(Event::size);
        try (Subscription subscription = client.subscribe(stream, SubscribeOptions.DEFAULT)) {
            subscription.nextPage(Duration.ofSeconds(1));
        }
        KimberliteClient acting = client.actingFor("ann");
        acting.transact(StreamAppend.of(stream, new byte[100]));
        acting.read(stream, ReadOptions.DEFAULT.withMaxEvents(10).withFilter(EventFilter.ALL));
        acting.readers();
        client.verify(stream);
        client.streams();
        try {
            client.stream("none");
            throw new IllegalStateException("the stream does not exist");
        } catch (StreamNotFoundException e) {
            e.detail();
        }
    }

    private static long residentKb() throws IOException {
        System.gc();
        return Files.readAllLines(Path.of("/proc/self/status")).stream()
                .filter(line -> line.startsWith("VmRSS:"))
                .mapToLong(line -> Long.parseLong(line.replaceAll("\\D", "")))
                .findFirst()
                .orElseThrow();
    }
}

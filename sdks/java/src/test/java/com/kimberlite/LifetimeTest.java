package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import java.util.ArrayList;
import java.util.List;

/**
 * Tests that nothing is left behind: by programs that end, by objects that were never closed, by
 * many calls.
 */
class LifetimeTest {
    /** A program can exit cleanly with open clients, waiting threads and pending futures. */
    @Test
    void exitWithOpenClients() throws Exception {
        assertEquals("done with 5\n", Programs.pass(LeavesEverythingOpen.class));
    }

    /** Run by a test in a separate virtual machine. */
    static final class LeavesEverythingOpen {
        private LeavesEverythingOpen() {}

        public static void main(String[] arguments) throws Exception {
            List<KimberliteClient> clients = new ArrayList<>();
            for (int i = 0; i < 5; i++) {
                KimberliteClient client = KimberliteClient.connect("memory:");
                StreamId stream = client.createStream("events", DataClass.NON_PHI);
                Subscription subscription = client.subscribe(stream, SubscribeOptions.DEFAULT);
                Thread waiting = new Thread(() -> subscription.iterator().next());
                waiting.setDaemon(true);
                waiting.start();
                for (int j = 0; j < 100; j++) {
                    var _ = client.async().append(stream, new byte[100]);
                }
                clients.add(client);
            }
            System.out.println("done with " + clients.size());
        }
    }

    /**
     * A client that was never closed is closed after it is collected, but not while it is in use.
     */
    @Test
    void theCleanerClosesForgottenObjects() throws Exception {
        forget();
        collectForgotten();
    }

    private static void forget() {
        KimberliteClient client = KimberliteClient.connect("memory:forgotten");
        client.createStream("events", DataClass.NON_PHI);
    }

    /** Collects garbage until the forgotten client is closed, or the test times out. */
    private static void collectForgotten() throws InterruptedException {
        while (true) {
            System.gc();
            // The named in-memory database is removed with its last client.
            try (KimberliteClient other = KimberliteClient.connect("memory:forgotten")) {
                if (other.streams().isEmpty()) {
                    return;
                }
            }
            Thread.sleep(20);
        }
    }

    /**
     * A subscription keeps its client's connection open, even without another reference to the
     * client.
     */
    @Test
    void objectsInUseStayOpen() throws Exception {
        try (Subscription subscription = subscribed()) {
            // A client that is forgotten later shows when the cleaner has run.
            forget();
            collectForgotten();
            assertEquals(10, subscription.iterator().next().size());
        }
    }

    private static Subscription subscribed() {
        KimberliteClient client = KimberliteClient.connect("memory:");
        StreamId stream = client.createStream("events", DataClass.NON_PHI);
        client.append(stream, new byte[10]);
        return client.subscribe(stream, SubscribeOptions.DEFAULT);
    }

    /**
     * The process does not grow over many calls and connects. With KIMBERLITE_LEAKS=full in the
     * environment, there are 100,000 calls and 1,000 connects.
     */
    @Test
    @Timeout(3_600) // The program has its own, shorter limit.
    void nothingLeaks() throws Exception {
        boolean full = "full".equals(System.getenv("KIMBERLITE_LEAKS"));
        List<String> command =
                Programs.java(
                        "-Xms64m",
                        "-Xmx64m",
                        "-XX:+AlwaysPreTouch",
                        Leaks.class.getName(),
                        full ? "100000" : "5000",
                        full ? "1000" : "50");
        Programs.Output output = Programs.run(command, null);
        assertEquals(0, output.exitCode(), output.text());
    }
}

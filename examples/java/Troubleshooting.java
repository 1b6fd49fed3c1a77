import com.kimberlite.AppendOptions;
import com.kimberlite.DataClass;
import com.kimberlite.KimberliteClient;
import com.kimberlite.KimberliteException;
import com.kimberlite.NewEvent;
import com.kimberlite.StreamId;
import com.kimberlite.StreamNotFoundException;
import com.kimberlite.TimedOutException;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.function.Supplier;
import java.util.logging.ConsoleHandler;
import java.util.logging.Level;
import java.util.logging.Logger;

/**
 * Handling errors: check the class, retry if that is safe, settle an unknown outcome.
 *
 * <p>Arguments: [ADDRESS [TOKEN CA_FILE]].
 */
final class Troubleshooting {
    private Troubleshooting() {}

    private static boolean caught(KimberliteClient client) {
        // cut-begin catch
        try {
            client.stream("vists");
        } catch (StreamNotFoundException e) {
            System.out.println(e.errorName() + " " + e.code()); // the same in every language
            System.out.println(e.detail()); // which stream of which tenant
            return true;
        }
        // cut-end
        return false;
    }

    // cut-begin retry
    static <T> T withRetries(Supplier<T> call, int attempts) throws InterruptedException {
        for (int attempt = 1; ; attempt++) {
            try {
                return call.get();
            } catch (KimberliteException e) {
                if (!e.retryable() || attempt == attempts) {
                    throw e;
                }
                Thread.sleep(Math.max(e.retryAfter().toMillis(), 50L << attempt));
            }
        }
    }

    // cut-end

    private static long settle(KimberliteClient client, StreamId visits) {
        // cut-begin settle
        NewEvent event = NewEvent.of("{\"patient\": 7}");
        long offset;
        try {
            offset = client.withTimeout(Duration.ofMillis(1)).append(visits, event).firstOffset();
        } catch (KimberliteException e) {
            // The append was sent, but its outcome is unknown. With the key, this returns the
            // outcome, or appends the events now. Without a key, nothing was sent.
            AppendOptions retry = AppendOptions.DEFAULT.withKey(e.appendKey().orElseThrow(() -> e));
            offset = client.append(visits, List.of(event), retry).firstOffset();
        }
        // cut-end
        return offset;
    }

    private static void followTheLog() {
        // cut-begin log
        // The library logs to the System.Logger "com.kimberlite", by default that of
        // java.util.logging.
        Logger logger = Logger.getLogger("com.kimberlite");
        logger.setLevel(Level.FINE); // before the client connects
        ConsoleHandler console = new ConsoleHandler();
        console.setLevel(Level.FINE);
        logger.addHandler(console);
        // cut-end
    }

    public static void main(String[] arguments) throws InterruptedException {
        followTheLog();
        System.out.println("library " + KimberliteClient.libraryVersion());
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(arguments.length > 0 ? arguments[0] : "memory:");
        if (arguments.length > 2) {
            builder.authToken(arguments[1]).tlsCaFile(Path.of(arguments[2]));
        }
        try (KimberliteClient client = builder.connect()) {
            StreamId visits =
                    withRetries(() -> client.createStream("settled_visits", DataClass.NON_PHI), 5);
            long expected = client.stream(visits).nextOffset();
            try {
                if (settle(client, visits) != expected) {
                    throw new IllegalStateException("the append has an unexpected offset");
                }
                expected++;
            } catch (TimedOutException e) {
                System.out.println("the deadline passed before anything was sent");
            }
            if (caught(client) && client.stream(visits).nextOffset() == expected) {
                System.out.println("every error was understood");
            }
        }
    }
}

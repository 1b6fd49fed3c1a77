import static java.nio.charset.StandardCharsets.UTF_8;

import com.kimberlite.DataClass;
import com.kimberlite.Event;
import com.kimberlite.KimberliteClient;
import com.kimberlite.StreamId;
import com.kimberlite.SubscribeOptions;
import com.kimberlite.Subscription;

import java.nio.file.Path;

/**
 * A ward's monitor: it shows the readings so far, then each new one, and continues at the same
 * point after a restart.
 *
 * <p>Arguments: [ADDRESS [TOKEN CA_FILE]].
 */
final class LiveSubscription {
    private static final int READINGS = 10;

    private LiveSubscription() {}

    /** Shows the events before an offset; returns the last one. */
    private static Event watch(
            KimberliteClient client, StreamId pulse, SubscribeOptions options, long end) {
        try (Subscription subscription = client.subscribe(pulse, options)) {
            for (Event event : subscription) {
                System.out.printf("pulse %s (offset %d)%n", event.text(), event.offset());
                if (event.offset() + 1 == end) {
                    return event;
                }
            }
        }
        throw new IllegalStateException("the subscription was closed");
    }

    public static void main(String[] arguments) throws InterruptedException {
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(arguments.length > 0 ? arguments[0] : "memory:");
        if (arguments.length > 2) {
            builder.authToken(arguments[1]).tlsCaFile(Path.of(arguments[2]));
        }
        try (KimberliteClient client = builder.connect()) {
            StreamId pulse = client.createStream("pulse", DataClass.PHI);
            long start = client.stream(pulse).nextOffset();
            Thread sensor =
                    new Thread(
                            () -> {
                                for (int i = 0; i < READINGS; i++) {
                                    client.append(pulse, String.valueOf(60 + i).getBytes(UTF_8));
                                }
                            });
            sensor.start();
            SubscribeOptions from = SubscribeOptions.DEFAULT.withFromOffset(start);
            Event last = watch(client, pulse, from, start + READINGS / 2);
            System.out.println("the monitor restarts; it keeps the last offset and commit time");
            // The commit time reveals a restore from an older copy.
            from = from.withFromOffset(last.offset() + 1).withLastTimestampNs(last.timestampNs());
            long next = watch(client, pulse, from, start + READINGS).offset() + 1;
            sensor.join();
            System.out.printf("%d readings, none missed or repeated%n", next - start);
        }
    }
}

import static java.nio.charset.StandardCharsets.UTF_8;

import com.kimberlite.AppendResult;
import com.kimberlite.At;
import com.kimberlite.DataClass;
import com.kimberlite.Event;
import com.kimberlite.KimberliteClient;
import com.kimberlite.ReadOptions;
import com.kimberlite.Row;
import com.kimberlite.StreamId;
import com.kimberlite.SubscribeOptions;
import com.kimberlite.Subscription;
import com.kimberlite.Verification;

import java.nio.file.Path;
import java.util.HexFormat;
import java.util.List;

/**
 * The basics: write, read, follow live, query, query the past, verify.
 *
 * <p>Arguments: [ADDRESS [TOKEN [CA_FILE]]]; without an address it uses an in-memory database. A
 * second run on the same database adds to its data.
 */
final class Quickstart {
    private static final String SQL =
            """
            SELECT id, data ->> '$.reason' AS reason FROM visits_java
            WHERE data ->> '$.patient' = ?
            """;

    private Quickstart() {}

    private static KimberliteClient connect(String[] arguments) {
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(arguments.length > 0 ? arguments[0] : "memory:")
                        .tenantId(1);
        if (arguments.length > 1) {
            builder.authToken(arguments[1]);
        }
        if (arguments.length > 2) {
            builder.tlsCaFile(Path.of(arguments[2]));
        }
        return builder.connect();
    }

    private static byte[] visit(int patient, String reason) {
        return String.format("{\"patient\": %d, \"reason\": \"%s\"}", patient, reason)
                .getBytes(UTF_8);
    }

    public static void main(String[] arguments) {
        try (KimberliteClient client = connect(arguments)) {
            StreamId visits = client.createStream("visits_java", DataClass.PHI);
            AppendResult before = client.append(visits, visit(7, "check-up"));
            client.append(visits, visit(9, "fracture"));

            ReadOptions recent = ReadOptions.DEFAULT.withFromOffset(before.firstOffset());
            for (Event event : client.read(visits, recent)) {
                System.out.printf(
                        "read: offset %d at %s: %s%n",
                        event.offset(), event.timestamp(), event.text());
            }

            // A subscription delivers the events from an offset on, then each new one.
            long end = client.stream(visits).nextOffset();
            SubscribeOptions fromEnd = SubscribeOptions.DEFAULT.withFromOffset(end);
            try (Subscription subscription = client.subscribe(visits, fromEnd)) {
                long awaited = client.append(visits, visit(7, "follow-up")).firstOffset();
                for (Event event : subscription) {
                    System.out.printf("live: offset %d: %s%n", event.offset(), event.text());
                    if (event.offset() == awaited) {
                        break;
                    }
                }
            }

            for (Row row : client.query(SQL, List.of(7))) {
                System.out.printf("sql: %d %s%n", row.getLong("id"), row.getString("reason"));
            }

            // The same query, as of the first append.
            for (Row row : client.queryAt(At.position(before.position()), SQL, List.of(7))) {
                System.out.printf(
                        "sql as of position %d: %d %s%n",
                        before.position(), row.getLong("id"), row.getString("reason"));
            }

            Verification found = client.verify(visits);
            System.out.printf(
                    "verify: valid=%s, %d events, head %.16s\u2026%n",
                    found.valid(), found.count(), HexFormat.of().formatHex(found.head()));
            // This process can verify the chain itself.
            if (!client.verifyLocally(visits).valid()) {
                throw new IllegalStateException("the server's data does not match the chain");
            }
        }
    }
}

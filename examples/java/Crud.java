import static java.nio.charset.StandardCharsets.UTF_8;

import com.kimberlite.AppendOptions;
import com.kimberlite.DataClass;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.OffsetMismatchException;
import com.kimberlite.StreamId;

import java.nio.file.Path;
import java.util.List;

/**
 * Create, read, update and delete over an append-only log: the current state is a query.
 *
 * <p>Arguments: [ADDRESS [TOKEN CA_FILE]].
 */
final class Crud {
    private static final String CURRENT =
            """
            SELECT data ->> '$.id' AS id, data ->> '$.name' AS name, data ->> '$.phone' AS phone
            FROM contacts
            WHERE id IN (SELECT MAX(id) FROM contacts GROUP BY data ->> '$.id')
              AND data ->> '$.deleted' IS NULL
            ORDER BY 1
            """;

    private record Contact(long id, String name, String phone) {}

    private Crud() {}

    private static void show(KimberliteClient client, String title) {
        System.out.println(title);
        for (Contact contact : client.query(CURRENT, List.of(), Contact.class)) {
            System.out.printf("  %d: %s, %s%n", contact.id(), contact.name(), contact.phone());
        }
    }

    /** Appends a contact's new state; nothing is overwritten. */
    private static void save(KimberliteClient client, StreamId contacts, String json) {
        client.append(contacts, json.getBytes(UTF_8));
    }

    public static void main(String[] arguments) {
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(arguments.length > 0 ? arguments[0] : "memory:");
        if (arguments.length > 2) {
            builder.authToken(arguments[1]).tlsCaFile(Path.of(arguments[2]));
        }
        try (KimberliteClient client = builder.connect()) {
            StreamId contacts = client.createStream("contacts", DataClass.NON_PHI);
            save(client, contacts, "{\"id\": 1, \"name\": \"Ada\", \"phone\": \"100\"}");
            save(client, contacts, "{\"id\": 2, \"name\": \"Grace\", \"phone\": \"200\"}");
            show(client, "created:");

            save(client, contacts, "{\"id\": 2, \"name\": \"Grace\", \"phone\": \"201\"}");
            show(client, "updated:");

            save(client, contacts, "{\"id\": 1, \"deleted\": true}");
            show(client, "deleted:");

            // Two writers: an append based on outdated data is refused.
            long end = client.stream(contacts).nextOffset();
            save(client, contacts, "{\"id\": 2, \"name\": \"Grace H.\", \"phone\": \"201\"}");
            try {
                client.append(
                        contacts,
                        List.of(NewEvent.of("{\"id\": 2}")),
                        AppendOptions.DEFAULT.withExpectedOffset(end));
            } catch (OffsetMismatchException e) {
                System.out.printf("refused: the next offset is %d, not %d%n", e.value(), end);
            }

            long history = client.query("SELECT COUNT(*) FROM contacts").get(0).getLong(0);
            System.out.printf("history: %d events, all still there%n", history);
        }
    }
}

import com.kimberlite.AppendOptions;
import com.kimberlite.DataClass;
import com.kimberlite.Event;
import com.kimberlite.EventFilter;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.ReadOptions;
import com.kimberlite.StreamId;

import java.nio.file.Path;
import java.time.Instant;

/**
 * Events that say what has happened, to whom and when; also as CloudEvents.
 *
 * <p>Arguments: [ADDRESS [TOKEN CA_FILE]].
 */
final class Attributes {
    private Attributes() {}

    private static StreamId append(KimberliteClient client) {
        // cut-begin append
        StreamId visits = client.createStream("visits", DataClass.PHI);
        client.append(
                visits,
                NewEvent.of("{\"room\": 7}")
                        .withType("visit.created")
                        .withSubject("patient/7")
                        .withTime(Instant.parse("2026-03-01T12:00:00Z")));
        // cut-end
        return visits;
    }

    private static void read(KimberliteClient client, StreamId visits) {
        // cut-begin read
        for (Event event : client.read(visits)) {
            System.out.println(event.type().orElse("-") + " " + event.subject().orElse("-"));
        }
        // cut-end
    }

    private static void cloudEvents(KimberliteClient client, StreamId visits) {
        // cut-begin cloudevents
        String json =
                """
                {"specversion": "1.0", "id": "e-1", "source": "/desk", "type": "visit.closed",
                 "subject": "patient/7", "data": {"room": 7}}
                """;
        var events = NewEvent.fromCloudEvents(json);
        long offset = client.append(visits, events, AppendOptions.DEFAULT).firstOffset();
        Event event = client.read(visits, ReadOptions.DEFAULT.withFromOffset(offset)).get(0);
        System.out.println(event.toCloudEvent("/clinic/visits"));
        // cut-end
    }

    private static void filter(KimberliteClient client, StreamId visits) {
        // cut-begin filter
        EventFilter patient = EventFilter.ALL.withSubjects("patient/7");
        for (Event event : client.read(visits, ReadOptions.DEFAULT.withFilter(patient))) {
            System.out.println(
                    "about patient/7: " + event.offset() + " " + event.type().orElse("-"));
        }
        // cut-end
    }

    private static void acting(KimberliteClient client, StreamId visits) {
        // cut-begin acting
        KimberliteClient doctor = client.actingFor("dr-lee", "treatment");
        doctor.append(visits, NewEvent.of("{}").withType("note.added").withSubject("patient/7"));
        // cut-end
    }

    public static void main(String[] arguments) {
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(arguments.length > 0 ? arguments[0] : "memory:");
        if (arguments.length > 2) {
            builder.authToken(arguments[1]).tlsCaFile(Path.of(arguments[2]));
        }
        try (KimberliteClient client = builder.connect()) {
            StreamId visits = append(client);
            read(client, visits);
            cloudEvents(client, visits);
            acting(client, visits);
            filter(client, visits);
        }
    }
}

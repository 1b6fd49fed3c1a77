import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.AppendRequest;
import org.openapitools.client.model.AppendResult;
import org.openapitools.client.model.CreateStreamRequest;
import org.openapitools.client.model.DataClass;
import org.openapitools.client.model.EventInput;
import org.openapitools.client.model.Problem;
import org.openapitools.client.model.QueryRequest;
import org.openapitools.client.model.ReadRequest;
import org.openapitools.client.model.SubjectCondition;
import org.openapitools.client.model.TypedValue;

/** Appends, reads, queries and fails with openapi-generator's native library for Java. */
public final class Main {
    private static final String TENANT = "1";
    private static final String STREAM = "ward/Müller 7";
    private static final Map<String, Object> DATA = Map.of(
            "name", "Müller 😀", "big", 9007199254740993L, "list", Arrays.asList(1.5, null, true));
    private static final String SQL = "SELECT id, data ->> 'name', data ->> 'big', NULL, 0.5 "
            + "FROM _events WHERE data ->> 'big' = ? AND subject = ?";

    private final ObjectMapper mapper;
    private final DefaultApi api;

    private Main(String url, String token) {
        var client = new ApiClient();
        client.updateBaseUri(url);
        client.setRequestInterceptor(it -> it.header("Authorization", "Bearer " + token));
        mapper = client.getObjectMapper();
        api = new DefaultApi(client);
    }

    public static void main(String[] args) throws Exception {
        var main = new Main(args[0], args[1]);
        System.out.write(main.mapper.writeValueAsString(main.run()).getBytes(UTF_8));
        System.out.flush();
    }

    private AppendResult send(AppendRequest request) throws ApiException {
        return api.append(TENANT, STREAM, request, null, null, null, null);
    }

    private Problem problem(Callable<?> call) throws Exception {
        try {
            throw new AssertionError(call.call());
        } catch (ApiException error) {
            return mapper.readValue(error.getResponseBody(), Problem.class);
        }
    }

    private Map<String, Object> run() throws Exception {
        var definition = new CreateStreamRequest().name(STREAM).dataClass(DataClass.PHI);
        var created = api.createStream(TENANT, definition, null, null);
        var first = send(new AppendRequest().subject("Müller").eventId("ü")
                .time("2026-03-01T12:00:00.000000001Z").data(DATA).metadata(DATA));
        var batch = send(new AppendRequest()
                .addEventsItem(new EventInput().data("Åsa"))
                .addEventsItem(new EventInput().data(List.of(Long.MIN_VALUE)))
                .addEventsItem(new EventInput().dataBase64(new byte[] {-1, 0}))
                .addConditionsItem(new SubjectCondition().subject("Müller").sinceOffset("1")));
        var conflict = problem(() -> send(new AppendRequest().idempotent(true)
                .addEventsItem(new EventInput().eventId("ü").data(1))));
        var whole = new ReadRequest().stream(STREAM);
        var events = api.readByBody(TENANT, whole, null, null).getEvents();
        var missing = problem(
                () -> api.readByBody(TENANT, whole.fromOffset("9007199254740993"), null, null));
        var filtered = api.read(TENANT, STREAM, null, List.of("Müller", "nobody"),
                null, null, null, null, null, null, null, null, null, null, null).getEvents();
        var query = new QueryRequest().sql(SQL).asOfTime(first.getTimestamp())
                .params(List.of(new TypedValue().int64("9007199254740993"), "Müller"));
        var rows = api.query(TENANT, query, null, null).getRows();
        var counting = new QueryRequest().sql("SELECT count(*) FROM _events");
        var count = api.query(TENANT, counting, null, null).getRows();
        var listed = api.listStreams(TENANT, null, null, null).getStreams().get(0);

        var cause = conflict.getConflicts().get(0);
        var match = filtered.get(0);
        return Map.of(
                "stream", List.of(created.getCreated(), listed.getName(), listed.getDataClass()),
                "offsets",
                List.of(first.getFirstOffset(), batch.getFirstOffset(), batch.getCount()),
                "conflict",
                List.of(conflict.getStatus(), conflict.getCode(), cause.getIndex(),
                        cause.getEventId()),
                "missing", List.of(missing.getCode(), missing.getValue()),
                "data",
                List.of(events.get(0).getData(), events.get(1).getData(), events.get(2).getData(),
                        events.get(3).getDataBase64()),
                "filtered", List.of(filtered.size(), match.getTime(), match.getMetadata()),
                "rows", List.of(rows, count));
    }
}

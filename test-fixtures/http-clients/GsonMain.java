import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.ToNumberPolicy;
import java.util.List;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.JSON;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.AppendRequest;
import org.openapitools.client.model.DataClass;
import org.openapitools.client.model.EventInput;
import org.openapitools.client.model.Problem;
import org.openapitools.client.model.QueryRequest;
import org.openapitools.client.model.ReadRequest;

/** Appends, reads, queries and fails with openapi-generator's default library for Java. */
public final class GsonMain {
    private GsonMain() {}

    public static void main(String[] args) throws Exception {
        var client = new ApiClient().setBasePath(args[0]);
        client.setBearerToken(args[1]);
        // cut-begin numbers
        JSON.setGson(JSON.getGson().newBuilder()
                .setObjectToNumberStrategy(ToNumberPolicy.BIG_DECIMAL).create());
        // cut-end
        var api = new DefaultApi(client);
        var single = new AppendRequest().createStream(DataClass.PHI)
                .data(List.of("Müller 😀", 9007199254740993L));
        api.append("1", "visits", single, null, null, null, null);
        var batch = new AppendRequest().expectedOffset("1")
                .addEventsItem(new EventInput().dataBase64(new byte[] {-1, 0}));
        api.append("1", "visits", batch, null, null, null, null);
        var read = new ReadRequest().stream("visits");
        var events = api.readByBody("1", read, null, null).getEvents();
        var query = new QueryRequest().sql("SELECT data ->> 0, data ->> 1 FROM visits LIMIT 1");
        var rows = api.query("1", query, null, null).getRows();
        try {
            api.append("1", "visits", batch, null, null, null, null);
        } catch (ApiException error) {
            var code = Problem.fromJson(error.getResponseBody()).getCode();
            var bytes = events.get(1).getDataBase64();
            var report = List.of(events.get(0).getData(), bytes, rows, code);
            System.out.write(JSON.serialize(report).getBytes(UTF_8));
            System.out.flush();
        }
        client.getHttpClient().connectionPool().evictAll();
    }
}

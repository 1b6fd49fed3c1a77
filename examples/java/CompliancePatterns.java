import static java.nio.charset.StandardCharsets.UTF_8;

import com.kimberlite.AppendOptions;
import com.kimberlite.AppendResult;
import com.kimberlite.At;
import com.kimberlite.DataClass;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.OffsetMismatchException;
import com.kimberlite.QueryResult;
import com.kimberlite.Row;
import com.kimberlite.StreamId;
import com.kimberlite.StreamNotFoundException;
import com.kimberlite.Verification;

import java.nio.file.Path;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;

/**
 * Compliance patterns: who read a record, what was known when, who can see it, and proof.
 *
 * <p>Arguments: [ADDRESS [TOKEN CA_FILE]].
 */
final class CompliancePatterns {
    private CompliancePatterns() {}

    private static long correct(KimberliteClient client, StreamId doses) {
        // cut-begin correct
        String wrong = "{\"patient\": 7, \"drug\": \"amoxicillin\", \"mg\": 5000}";
        AppendResult appended = client.append(doses, wrong.getBytes(UTF_8));
        String right = "{\"patient\": 7, \"drug\": \"amoxicillin\", \"mg\": 500, \"corrects\": %d}";
        client.append(doses, String.format(right, appended.firstOffset()).getBytes(UTF_8));
        // cut-end
        return appended.position();
    }

    private static boolean knownThen(KimberliteClient client, long before) {
        // cut-begin past
        String sql = "SELECT data ->> '$.mg' AS mg FROM doses ORDER BY id DESC LIMIT 1";
        long then = client.queryAt(At.position(before), sql, List.of()).get(0).getLong("mg");
        long now = client.query(sql).get(0).getLong("mg");
        System.out.printf("the nurse saw %d mg; today the record says %d mg%n", then, now);
        // cut-end
        return then == 5000 && now == 500;
    }

    private static boolean whoRead(KimberliteClient client, StreamId doses) {
        client.read(doses);
        // cut-begin audit
        String sql =
                """
                SELECT timestamp, data ->> '$.principal' AS who, data ->> '$.event' AS what
                FROM _audit
                WHERE data ->> '$.stream' = ?1 COLLATE NOCASE
                   OR ?1 COLLATE NOCASE IN
                      (SELECT value ->> '$.stream' FROM json_each(data, '$.streams'))
                ORDER BY id
                """;
        QueryResult<Row> records = client.query(sql, List.of("Doses"));
        for (Row record : records) {
            System.out.println(
                    record.get("timestamp") + " " + record.get("who") + " " + record.get("what"));
        }
        // cut-end
        // The stream was read through the API, and before that with SQL.
        List<String> recorded = records.stream().map(row -> row.getString("what")).toList();
        return recorded.containsAll(List.of("access_started", "query_started"));
    }

    private static boolean onlyIfUnchanged(KimberliteClient client, StreamId doses) {
        long endsAt = 0;
        // cut-begin expected
        long expected = client.stream(doses).nextOffset();
        client.append(doses, "{\"patient\": 9, \"mg\": 400}".getBytes(UTF_8)); // another client
        try {
            client.append(
                    doses,
                    List.of(NewEvent.of("{\"decision\": \"discharge\"}")),
                    AppendOptions.DEFAULT.withExpectedOffset(expected));
        } catch (OffsetMismatchException e) {
            endsAt = e.value();
            System.out.printf(
                    "read the events since %d first: the next offset is now %d%n",
                    expected, endsAt);
        }
        // cut-end
        return endsAt == expected + 1;
    }

    private static boolean isolated(String address) {
        if (!address.startsWith("memory:")) {
            return true;
        }
        // cut-begin isolation
        try (KimberliteClient other =
                KimberliteClient.builder().addresses(address).tenantId(2).connect()) {
            other.stream("doses");
        } catch (StreamNotFoundException e) {
            return true; // the stream does not exist for tenant 2
        }
        // cut-end
        return false;
    }

    private static boolean proof(KimberliteClient client, StreamId doses) {
        // cut-begin proof
        Verification server = client.verify(doses);
        Verification local = client.verifyLocally(doses);
        boolean same = local.valid() && Arrays.equals(local.head(), server.head());
        System.out.printf(
                "%d events, head %s, verified locally: %s%n",
                local.count(), HexFormat.of().formatHex(local.head()), same);
        // cut-end
        return same;
    }

    private static void check(boolean held, String pattern) {
        if (!held) {
            throw new IllegalStateException(pattern + " did not hold");
        }
    }

    public static void main(String[] arguments) {
        String address = arguments.length > 0 ? arguments[0] : "memory:patterns";
        KimberliteClient.Builder builder = KimberliteClient.builder().addresses(address);
        if (arguments.length > 2) {
            builder.authToken(arguments[1]).tlsCaFile(Path.of(arguments[2]));
        }
        try (KimberliteClient client = builder.connect()) {
            StreamId doses = client.createStream("doses", DataClass.PHI);
            check(knownThen(client, correct(client, doses)), "the past");
            check(whoRead(client, doses), "the audit");
            check(onlyIfUnchanged(client, doses), "the expected offset");
            check(isolated(address), "isolation");
            check(proof(client, doses), "the proof");
            System.out.println("every pattern held");
        }
    }
}

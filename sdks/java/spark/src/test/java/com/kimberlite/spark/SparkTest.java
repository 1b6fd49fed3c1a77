package com.kimberlite.spark;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.kimberlite.AppendOptions;
import com.kimberlite.CreateViewOptions;
import com.kimberlite.DataClass;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.StreamId;

import org.apache.spark.sql.DataFrameReader;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.jdbc.JdbcDialect;
import org.apache.spark.sql.jdbc.JdbcDialects;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import java.util.stream.LongStream;

/** Spark in local mode reads from a server through the SDK's jar, and reads the CLI's Parquet. */
class SparkTest {
    private static final Path PROGRAMS = Path.of(System.getProperty("kimberlite.programs"));
    private static final String TOKEN = "the-token-of-the-spark-test";
    private static final Instant START = Instant.parse("2026-01-10T00:00:00Z");
    private static final int EVENTS = 1000;

    @TempDir private static Path directory;
    private static Process server;
    private static String address;
    private static KimberliteClient client;
    private static StreamId visits;
    private static long position;
    private static SparkSession spark;

    private static NewEvent visit(int i) {
        String ward =
                List.of("north", "North", "o'neil", "2026-01-10 10:00", "2026-01-10T10:00Z")
                        .get(i % 5);
        String json = "{\"ward\":\"%s\",\"cost\":%d.5,\"paid\":%b,\"born\":\"%d-03-01\"}";
        return NewEvent.of(json.formatted(ward, i, i % 2 == 0, 1950 + i % 50))
                .withSubject("patient/" + i % 10)
                .withTime(START.plusSeconds(60L * i).plusMillis(50));
    }

    @BeforeAll
    static void start() throws Exception {
        Path port = directory.resolve("port");
        server =
                new ProcessBuilder(
                                PROGRAMS.resolve("kimberlite-server").toString(),
                                "--listen=127.0.0.1:0",
                                "--dev-token=" + TOKEN,
                                "--port-file=" + port,
                                "--data-dir=" + directory.resolve("data"))
                        .redirectErrorStream(true)
                        .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                        .start();
        while (!Files.exists(port) || Files.readString(port).isBlank()) {
            assertFalse(server.waitFor(10, TimeUnit.MILLISECONDS), "the server exited");
        }
        address = "127.0.0.1:" + Files.readString(port).strip();
        client = KimberliteClient.builder().addresses(address).authToken(TOKEN).connect();
        visits = client.createStream("visits", DataClass.PHI);
        List<NewEvent> events = IntStream.range(0, EVENTS).mapToObj(SparkTest::visit).toList();
        position = client.append(visits, events, AppendOptions.DEFAULT).position();
        client.createView(
                "visit_facts",
                """
                SELECT id, subject, time, time_ns, data ->> 'ward' AS ward, data ->> 'cost' AS cost,
                       data ->> 'paid' AS paid, data ->> 'born' AS born FROM visits
                """,
                CreateViewOptions.DEFAULT.withColumns(
                        "ward text, cost real, paid boolean, born date"));
        spark =
                SparkSession.builder()
                        .master("local[2]")
                        .config("spark.driver.host", "127.0.0.1")
                        .config("spark.driver.bindAddress", "127.0.0.1")
                        .config("spark.ui.enabled", false)
                        .config("spark.log.level", "WARN")
                        .config(
                                "spark.sql.warehouse.dir",
                                directory.resolve("warehouse").toString())
                        .getOrCreate();
    }

    @AfterAll
    static void stop() throws Exception {
        try (var closedClient = client;
                var closedSpark = spark) {
            server.destroyForcibly().onExit().join();
        }
    }

    private static DataFrameReader reader() {
        // cut-begin
        DataFrameReader reader =
                spark.read()
                        .format("jdbc")
                        .option("driver", "com.kimberlite.KimberliteDriver")
                        .option("url", "jdbc:kimberlite://" + address)
                        .option("password", TOKEN)
                        .option("as_of", position)
                        .option("dbtable", "visit_facts")
                        .option("partitionColumn", "id")
                        .option("lowerBound", 0)
                        .option("upperBound", EVENTS)
                        .option("numPartitions", 4);
        // cut-end
        return reader;
    }

    private static List<Long> ids(Dataset<Row> rows) {
        return rows.select("id").collectAsList().stream()
                .map(row -> row.getLong(0))
                .sorted()
                .toList();
    }

    /** Partitioned by year of birth, every partition would see some of the concurrent appends. */
    @Test
    void partitionsShareOneSnapshot() {
        AtomicBoolean done = new AtomicBoolean();
        var appends =
                CompletableFuture.runAsync(
                        () -> {
                            for (int i = 0; !done.get(); i++) {
                                client.append(visits, visit(i));
                            }
                        });
        try {
            var byBirth =
                    reader().option("partitionColumn", "born")
                            .option("lowerBound", "1950-01-01")
                            .option("upperBound", "2000-01-01");
            for (Dataset<Row> rows : List.of(reader().load(), byBirth.load())) {
                assertEquals(4, rows.rdd().getNumPartitions());
                long before = client.stream(visits).nextOffset();
                do {
                    assertEquals(LongStream.range(0, EVENTS).boxed().toList(), ids(rows));
                } while (client.stream(visits).nextOffset() == before && !appends.isDone());
            }
        } finally {
            done.set(true);
            appends.join();
        }
        assertTrue(ids(reader().option("as_of", Instant.now().toString()).load()).size() > EVENTS);
    }

    /** A filter selects the same rows as in Spark, and the audit trail shows if it was pushed. */
    @ParameterizedTest
    @CsvSource(
            delimiter = '|',
            quoteCharacter = '`',
            textBlock =
                    """
                    cost > 899.5 AND paid                   | 50  | "cost" > (?)
                    subject IN ('patient/1', 'patient/2')   | 200 | "subject" IN (
                    NOT (ward = 'north') OR id < 1          | 801 | NOT ("ward" = (
                    ward = "o'neil"                         | 200 | "ward" = (?)
                    ward = '2026-01-10 10:00'               | 200 | CAST("ward" AS BLOB)
                    born <= DATE '1951-03-01'               | 40  | "born" <= (
                    time >= TIMESTAMP '2026-01-10 10:00:00Z'    | 400 | "time" >= (
                    time_ns < TIMESTAMP '2026-01-10 10:00:00Z'  | 600 | "time_ns" < (
                    time_ns > TIMESTAMP '2026-01-10 10:00:00Z'  | 400 | "time_ns" IS NOT NULL
                    ward LIKE 'n%'                          | 200 | "ward" IS NOT NULL
                    """)
    void filters(String filter, int count, String pushed) {
        List<Long> expected = ids(reader().option("pushDownPredicate", false).load().where(filter));
        assertEquals(count, expected.size());
        var audited = reader().option("acting_for", "analyst").option("purpose", filter);
        assertEquals(expected, ids(audited.load().where(filter)));
        // The partitions' statements differ only in literals, but each has its own window.
        String sql =
                "SELECT DISTINCT data ->> 'params_sha256' FROM _audit"
                        + " WHERE purpose = ? AND instr(sql, ?)";
        assertEquals(4, client.query(sql, List.of(filter, pushed)).size());
    }

    /** Without the dialect, Spark's source fails, while other JDBC code in its JVM still works. */
    @Test
    void theDialectIsRequired() throws Exception {
        String url = "jdbc:kimberlite://" + address;
        JdbcDialect dialect = JdbcDialects.get(url);
        JdbcDialects.unregisterDialect(dialect);
        try (Connection plain = DriverManager.getConnection(url, "", TOKEN)) {
            assertTrue(plain.isValid(0));
            Throwable error = assertThrows(Exception.class, () -> reader().load());
            while (error.getCause() != null) {
                error = error.getCause();
            }
            assertTrue(error.getMessage().contains("kimberlite-spark.jar"), error.getMessage());
        } finally {
            JdbcDialects.registerDialect(dialect);
        }
    }

    /** A time from before standard time or the Gregorian calendar keeps its instant. */
    @ParameterizedTest
    @CsvSource({"local_mean, 1880-03-01T00:00:00Z", "julian, 1500-03-01T00:00:00Z"})
    void oldTimes(String view, Instant time) {
        client.createView(
                view,
                "SELECT id, '" + time + "' AS at FROM visits",
                CreateViewOptions.DEFAULT.withColumns("at timestamp"));
        Row row = reader().option("dbtable", view).load().selectExpr("unix_seconds(at)").first();
        assertEquals(time.getEpochSecond(), row.getLong(0));
    }

    private static void cli(String... arguments) throws Exception {
        ProcessBuilder command = new ProcessBuilder(PROGRAMS.resolve("kimberlite").toString());
        command.command().addAll(List.of(arguments));
        command.environment().put("KIMBERLITE_ADDRESS", address);
        command.environment().put("KIMBERLITE_TOKEN", TOKEN);
        Process process = command.redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes());
        assertEquals(0, process.waitFor(), output);
    }

    /** An export has every event, with usable times and JSON. */
    @Test
    void exportedParquet() throws Exception {
        String file = directory.resolve("visits.parquet").toString();
        cli("export", "visits", file, "--time-unit", "us");
        Dataset<Row> rows = spark.read().parquet(file);
        assertEquals(client.stream(visits).nextOffset(), rows.count());
        Row row =
                rows.where("offset = 2")
                        .selectExpr("time", "get_json_object(text, '$.ward')")
                        .first();
        assertEquals(START.plusMillis(120_050), row.getTimestamp(0).toInstant());
        assertEquals("o'neil", row.getString(1));
    }

    /** A view has the same types and values through JDBC as in a query's Parquet file. */
    @Test
    void viewTypes() throws Exception {
        String file = directory.resolve("facts.parquet").toString();
        cli(
                "query",
                "SELECT id, time, ward, cost, paid, born FROM visit_facts WHERE id < 2",
                "--output",
                file);
        Dataset<Row> jdbc = reader().load().drop("subject", "time_ns").where("id < 2");
        for (Dataset<Row> rows : List.of(jdbc, spark.read().parquet(file))) {
            assertEquals(
                    "struct<id:bigint,time:timestamp,ward:string,cost:double,paid:boolean,born:date>",
                    rows.schema().catalogString());
            assertEquals(
                    "[1,2026-01-09 19:01:00.0,North,1.5,false,1951-03-01]",
                    rows.collectAsList().get(1).toString());
        }
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.Date;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Time;
import java.sql.Timestamp;
import java.sql.Types;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.Calendar;
import java.util.Currency;
import java.util.GregorianCalendar;
import java.util.List;
import java.util.Map;
import java.util.TimeZone;

/**
 * The driver and pgjdbc give the same results for the same rows, each behind HikariCP. This needs a
 * PostgreSQL server, so it runs only by name: {@code cargo xtask test java-postgres}.
 */
class JdbcPostgresCheck {
    private static final List<String> OPERATORS = List.of("=", "<>", "<", "<=", ">", ">=");

    /** Before 1970, and the days on which clocks change in New York and in Auckland. */
    private static final List<LocalDate> DAYS =
            List.of(LocalDate.of(1969, 7, 20), LocalDate.of(2026, 3, 8), LocalDate.of(2026, 4, 5));

    /** The hours after midnight in UTC of each day's rows, which include each zone's midnight. */
    private static final List<Double> HOURS =
            List.of(-24.0, -13.0, -12.0, -5.5, 0.0, 4.0, 5.0, 20.25, 24.0);

    private interface Action {
        Object apply(Connection db) throws SQLException;
    }

    private interface Setter {
        void set(PreparedStatement query) throws SQLException;
    }

    private interface Getter {
        Object get(ResultSet row) throws SQLException;
    }

    @TempDir private Path directory;
    @TempDir private Path postgresDirectory;
    private final TimeZone original = TimeZone.getDefault();
    private final HikariDataSource ours = new HikariDataSource();
    private final HikariDataSource theirs = new HikariDataSource();
    private final List<Instant> instants = new ArrayList<>();
    private final List<String> differences = new ArrayList<>();
    private int comparisons;
    private TestServer server;
    private TestPostgres postgres;

    @BeforeEach
    void start() throws Exception {
        server = new TestServer(directory);
        postgres = new TestPostgres(postgresDirectory);
        ours.setJdbcUrl(server.jdbcUrl() + "?connect_timeout_ms=2000");
        ours.setPassword(TestServer.TOKEN);
        ours.setMaximumPoolSize(1);
        theirs.setJdbcUrl(postgres.jdbcUrl());
        theirs.setUsername(TestPostgres.USER);
        theirs.setPassword(postgres.password);
        theirs.setMaximumPoolSize(1);
    }

    @AfterEach
    void stop() throws Exception {
        TimeZone.setDefault(original);
        ours.close();
        theirs.close();
        server.close();
        postgres.stop();
    }

    /** Connects in a zone, which pgjdbc makes that of its session, and stores the rows. */
    private void load(String zone) throws SQLException {
        TimeZone.setDefault(TimeZone.getTimeZone(ZoneId.of(zone)));
        try (KimberliteClient client = server.connect();
                Connection db = theirs.getConnection()) {
            db.createStatement()
                    .execute(
                            "CREATE TABLE facts (id bigint, born date, json_born date, seen timestamptz, json_seen timestamptz, opens time)");
            PreparedStatement insert =
                    db.prepareStatement(
                            "INSERT INTO facts VALUES (?, ?::date, ?::date, ?::timestamptz, ?::timestamptz, ?::time)");
            StreamId events = client.createStream("events", DataClass.NON_PHI);
            for (LocalDate day : DAYS) {
                for (double hours : HOURS) {
                    Instant seen =
                            Instant.ofEpochSecond(
                                    day.toEpochDay() * 86_400 + (long) (hours * 3_600));
                    String born = seen.toString().substring(0, 10);
                    String opens = seen.toString().substring(11, 19);
                    String json = String.format("{\"born\":\"%s\",\"seen\":\"%s\"}", born, seen);
                    client.append(events, NewEvent.of(json).withTime(seen));
                    List<?> row =
                            List.of(
                                    instants.size(),
                                    born,
                                    born,
                                    seen.toString(),
                                    seen.toString(),
                                    opens);
                    for (int i = 0; i < row.size(); i++) {
                        insert.setObject(i + 1, row.get(i));
                    }
                    insert.execute();
                    instants.add(seen);
                }
            }
            client.createView(
                    "facts",
                    """
                    SELECT id, data ->> 'born' AS born, data ->> 'born' AS json_born, time AS seen,
                           data ->> 'seen' AS json_seen, time(time) AS opens FROM events
                    """,
                    CreateViewOptions.DEFAULT.withColumns("born date, seen timestamp"));
        }
    }

    private void compare(String what, Action action) throws SQLException {
        compare(what, action, action);
    }

    /** An error of pgjdbc fails the test, so two failures never pass as an agreement. */
    private void compare(String what, Action reference, Action action) throws SQLException {
        Object expected;
        Object actual;
        try (Connection db = theirs.getConnection()) {
            expected = reference.apply(db);
        }
        try (Connection db = ours.getConnection()) {
            actual = action.apply(db);
        } catch (SQLException e) {
            actual = e;
        }
        comparisons++;
        if (!expected.equals(actual)) {
            differences.add(what + ": expected " + expected + ", got " + actual);
        }
    }

    private void assertNoDifferences() {
        String summary = differences.size() + " of " + comparisons + " comparisons differ";
        System.out.println(summary);
        assertTrue(differences.isEmpty(), summary + "\n" + String.join("\n", differences));
    }

    private static List<Object> list(ResultSet rows, Getter getter) throws SQLException {
        List<Object> values = new ArrayList<>();
        while (rows.next()) {
            values.add(getter.get(rows));
        }
        return values;
    }

    private static Action select(String column, Getter getter) {
        String sql = "SELECT " + column + " FROM facts ORDER BY id";
        return db -> list(db.createStatement().executeQuery(sql), getter);
    }

    private void compareFilters(String column, List<String> operators, Map<String, Setter> setters)
            throws SQLException {
        for (String operator : operators) {
            String sql =
                    "SELECT id FROM facts WHERE " + column + " " + operator + " (?) ORDER BY id";
            for (var setter : setters.entrySet()) {
                compare(
                        sql + " with " + setter.getKey(),
                        db -> {
                            PreparedStatement query = db.prepareStatement(sql);
                            setter.getValue().set(query);
                            return list(query.executeQuery(), row -> row.getLong(1));
                        });
            }
        }
    }

    /** A calendar whose zone is not the JVM's. */
    private static Calendar tokyo() {
        return new GregorianCalendar(TimeZone.getTimeZone("Asia/Tokyo"));
    }

    private static Map<String, Setter> timestamps(Instant local, Instant inTokyo) {
        OffsetDateTime offset = local.atZone(ZoneId.systemDefault()).toOffsetDateTime();
        return Map.of(
                "Timestamp " + local, query -> query.setTimestamp(1, Timestamp.from(local)),
                "Timestamp in Tokyo " + inTokyo,
                        query -> query.setTimestamp(1, Timestamp.from(inTokyo), tokyo()),
                "Timestamp object " + local,
                        query -> query.setObject(1, Timestamp.from(local), Types.TIMESTAMP),
                "OffsetDateTime " + offset, query -> query.setObject(1, offset));
    }

    @ParameterizedTest
    @ValueSource(strings = {"America/New_York", "Asia/Kolkata", "Pacific/Auckland"})
    void parameters(String zone) throws SQLException {
        load(zone);
        List<String> all = new ArrayList<>(OPERATORS);
        all.addAll(List.of("IN", "NOT IN"));
        for (LocalDate day : DAYS) {
            Instant midnight = day.atStartOfDay(ZoneId.of(zone)).toInstant();
            Instant inTokyo = day.atStartOfDay(ZoneId.of("Asia/Tokyo")).toInstant();
            Map<String, Setter> dates =
                    Map.of(
                            "Date " + day, query -> query.setDate(1, Date.valueOf(day)),
                            "Date in Tokyo " + day,
                                    query ->
                                            query.setDate(
                                                    1, new Date(inTokyo.toEpochMilli()), tokyo()),
                            "LocalDate " + day, query -> query.setObject(1, day));
            for (String column : List.of("born", "json_born", "seen", "json_seen")) {
                compareFilters(column, all, timestamps(midnight, inTokyo));
            }
            compareFilters("born", all, dates);
            compareFilters("json_born", all, dates);
            // The equality of a time and a whole day is rejected.
            compareFilters("seen", List.of("<", "<=", ">", ">="), dates);
            OffsetDateTime evening = day.atTime(22, 0).atZone(ZoneId.of(zone)).toOffsetDateTime();
            compareFilters(
                    "json_born",
                    all,
                    Map.of("OffsetDateTime " + evening, query -> query.setObject(1, evening)));
        }
        for (Instant instant : instants.subList(HOURS.size(), 2 * HOURS.size())) {
            compareFilters("seen", OPERATORS, timestamps(instant, instant));
            compareFilters("json_seen", OPERATORS, timestamps(instant, instant));
        }
        compareFilters(
                "opens",
                all,
                Map.of(
                        "Time", query -> query.setTime(1, Time.valueOf("18:30:00")),
                        "Time in Tokyo",
                                query -> query.setTime(1, new Time(2 * 3_600_000), tokyo()),
                        "LocalTime", query -> query.setObject(1, LocalTime.of(20, 15))));
        assertNoDifferences();
    }

    @ParameterizedTest
    @ValueSource(strings = {"America/New_York", "Asia/Kolkata", "Pacific/Auckland"})
    void getters(String zone) throws SQLException {
        load(zone);
        Map<String, Getter> days =
                Map.of(
                        "getTimestamp", row -> row.getTimestamp(1),
                        "getTimestamp in Tokyo", row -> row.getTimestamp(1, tokyo()),
                        "getDate", row -> row.getDate(1),
                        "getDate in Tokyo", row -> row.getDate(1, tokyo()));
        for (String column : List.of("born", "json_born", "seen", "json_seen")) {
            for (var getter : days.entrySet()) {
                compare(getter.getKey() + " of " + column, select(column, getter.getValue()));
            }
            Class<?> type = column.endsWith("born") ? LocalDate.class : OffsetDateTime.class;
            compare(type + " of " + column, select(column, row -> row.getObject(1, type)));
        }
        compare("getObject of born", select("born", row -> row.getObject(1)));
        compare("getObject of seen", select("seen", row -> row.getObject(1)));
        compare("getTime", select("opens", row -> row.getTime(1)));
        compare("getTime in Tokyo", select("opens", row -> row.getTime(1, tokyo())));
        compare("LocalTime", select("opens", row -> row.getObject(1, LocalTime.class)));
        // Without the cast, pgjdbc's Time is an hour off its Timestamp during summer time.
        compare(
                "getTime of seen",
                select("seen::time", row -> row.getTime(1)),
                select("seen", row -> row.getTime(1)));
        assertNoDifferences();
    }

    /** Descends from the catalog to the columns, and queries the table by its qualified name. */
    private static List<Object> browse(Connection db) throws SQLException {
        DatabaseMetaData meta = db.getMetaData();
        String catalog = db.getCatalog();
        assertTrue(list(meta.getCatalogs(), row -> row.getString(1)).contains(catalog));
        List<Object> found = new ArrayList<>();
        for (ResultSet schemas = meta.getSchemas(catalog, "%"); schemas.next(); ) {
            String schema = schemas.getString("TABLE_SCHEM");
            String pattern = schema.substring(0, 2) + "%";
            for (ResultSet tables = meta.getTables(catalog, pattern, "fact_", null);
                    tables.next(); ) {
                assertEquals(db.getSchema(), tables.getString("TABLE_SCHEM"));
                String table = tables.getString("TABLE_NAME");
                found.add(
                        list(
                                meta.getColumns(catalog, schema, table, "%"),
                                row -> row.getString("COLUMN_NAME")));
                found.add(
                        list(
                                meta.getColumns(catalog, pattern, table, "___n"),
                                row -> row.getInt("DATA_TYPE")));
                String sql = "SELECT count(*) FROM " + schema + "." + table;
                found.add(list(db.createStatement().executeQuery(sql), row -> row.getInt(1)));
            }
        }
        assertEquals(3, found.size());
        return found;
    }

    @Test
    void metadata() throws SQLException {
        load("UTC");
        compare("browsing", JdbcPostgresCheck::browse);
        assertNoDifferences();
    }

    private static Action isClosedAfter(Action failing) {
        return db -> {
            assertThrows(SQLException.class, () -> failing.apply(db));
            return db.isClosed();
        };
    }

    @Test
    void eviction() throws Exception {
        load("UTC");
        for (Action mistake :
                List.of(
                        select("'USD'", row -> row.getObject(1, Currency.class)),
                        select("'USD'", row -> row.getInt(1)),
                        select("id", row -> row.getInt(2)),
                        select("id", ResultSet::previous),
                        select("missing", row -> 0),
                        select("abs(-9223372036854775807 - 1)", row -> 0))) {
            compare("mistake " + comparisons, isClosedAfter(mistake));
        }
        assertNoDifferences();
        try (Connection first = ours.getConnection();
                Connection second = theirs.getConnection()) {
            server.close();
            postgres.stop();
            for (Connection lost : List.of(first, second)) {
                assertEquals(true, isClosedAfter(select("id", row -> 0)).apply(lost));
            }
        }
    }
}

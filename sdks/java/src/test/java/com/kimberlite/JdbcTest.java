package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

import java.lang.reflect.Array;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.Date;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.sql.Statement;
import java.sql.Timestamp;
import java.sql.Types;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.util.ArrayList;
import java.util.Calendar;
import java.util.GregorianCalendar;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TimeZone;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;

/** The JDBC driver on an embedded database. */
class JdbcTest {
    private static final Instant TIME = Instant.parse("1969-12-31T23:59:58.123456789Z");
    private static final String ENDLESS =
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT ";

    private final String address = "memory:" + UUID.randomUUID();
    private final String url = "jdbc:kimberlite://?timeout_ms=3600000&address=" + address;
    private final KimberliteClient client = KimberliteClient.connect(address);
    private final StreamId visits = client.createStream("visits", DataClass.PHI);
    private Connection db;

    @BeforeEach
    void open() throws SQLException {
        append();
        db = DriverManager.getConnection(url);
    }

    @AfterEach
    void close() throws SQLException {
        db.close();
        client.close();
    }

    private long append() {
        String json = "{\"temp\":36.6,\"born\":\"1975-03-01\",\"paid\":true,\"n\":\"7\"}";
        return client.append(visits, NewEvent.of(json).withTime(TIME)).position();
    }

    private ResultSet first(String sql) throws SQLException {
        ResultSet rows = db.createStatement().executeQuery(sql);
        assertTrue(rows.next());
        return rows;
    }

    private int count() throws SQLException {
        return first("SELECT count(*) FROM visits").getInt(1);
    }

    private static String values(ResultSet rows, String... columns) throws SQLException {
        List<String> values = new ArrayList<>();
        while (rows.next()) {
            for (String column : columns) {
                values.add(rows.getString(column));
            }
        }
        return String.join(" ", values);
    }

    private static SQLException fails(String state, Executable action) {
        SQLException error = assertThrows(SQLException.class, action);
        assertEquals(state, error.getSQLState(), error.toString());
        return error;
    }

    /** A decimal has its precision and scale in metadata, and getters convert it. */
    @Test
    void decimals() throws SQLException {
        client.createView("fees", "SELECT decimal(data ->> 'temp', 12, 2) AS fee FROM visits");
        ResultSet row = first("SELECT fee, fee * 10, fee / 1000000000 FROM fees");
        assertEquals(new BigDecimal("36.60"), row.getObject(1));
        assertEquals(new BigDecimal("36.60"), row.getBigDecimal(1));
        assertEquals(36.6, row.getDouble(1));
        assertEquals(366, row.getLong(2));
        assertEquals("0.0000000366000000", row.getString(3));
        fails("22003", () -> row.getLong(1));
        assertEquals(Types.DECIMAL, row.getMetaData().getColumnType(1));
        assertEquals(12, row.getMetaData().getPrecision(1));
        assertEquals(2, row.getMetaData().getScale(1));
        ResultSet columns = db.getMetaData().getColumns(null, null, "fees", "fee");
        assertEquals("DECIMAL 12 2", values(columns, "TYPE_NAME", "COLUMN_SIZE", "DECIMAL_DIGITS"));
    }

    /** A time's unit comes from its type, whatever its alias and size. */
    @Test
    void times() throws SQLException {
        ResultSet row =
                first("SELECT time_ns AS t, time AS t_ms, date(time), time(time) FROM visits");
        assertEquals(Timestamp.from(TIME), row.getObject("T"));
        assertEquals(Instant.ofEpochSecond(-2), row.getObject(2, Instant.class));
        assertEquals(-2, row.getLong(2));
        assertEquals(TIME.toString(), row.getString(1));
        assertEquals(Date.valueOf("1969-12-31"), row.getObject(3));
        assertEquals(LocalTime.of(23, 59, 58), row.getObject(4, LocalTime.class));
        Calendar tokyo = Calendar.getInstance(TimeZone.getTimeZone("Asia/Tokyo"));
        assertEquals(new Date(-33 * 3_600_000L), row.getDate(3, tokyo));
        assertEquals(new Timestamp(-33 * 3_600_000L), row.getTimestamp(3, tokyo));
        assertEquals(
                "1969-12-31T00:00:00Z",
                first("SELECT floor(time / 86400.0) * 86400 FROM visits").getString(1));
        PreparedStatement echo = db.prepareStatement("SELECT ? AS day");
        echo.setDate(1, row.getDate(3, tokyo), tokyo);
        assertEquals("1969-12-31", values(echo.executeQuery(), "day"));
    }

    /** Getters convert exactly or fail, without quoting the value. */
    @Test
    void conversions() throws SQLException {
        ResultSet row = first("SELECT '7', 1.5, 3000000000, NULL, x'ff', 'secret' AS s, 2.0");
        assertEquals(7, row.getInt(1));
        assertEquals(2, row.getInt(7));
        assertFalse(row.wasNull());
        assertEquals(0, row.getInt(4));
        assertTrue(row.wasNull());
        assertNull(row.getObject(4, Integer.class));
        assertArrayEquals(new byte[] {-1}, row.getBytes(5));
        fails("22003", () -> row.getLong(2));
        fails("22003", () -> row.getInt(3));
        fails("22018", () -> row.getString(5));
        fails("22018", () -> row.getBoolean(1));
        assertFalse(fails("22018", () -> row.getDouble(6)).toString().contains("secret"));
        fails("07009", () -> row.getInt(0));
        fails("42S22", () -> row.getInt("other"));
        assertFalse(row.next());
        fails("24000", () -> row.getInt(1));
    }

    /** Parameters keep their precision, and each needs a value. */
    @Test
    void parameters() throws SQLException {
        PreparedStatement query =
                db.prepareStatement(
                        """
                        SELECT '?' AS "?", time /* ? */ FROM visits -- ?
                        WHERE time_ns = ? AND data ->> 'temp' = ? AND subject IS ? AND ?2 > 0
                        """);
        assertEquals(3, query.getParameterMetaData().getParameterCount());
        assertEquals(Types.TIMESTAMP, query.getMetaData().getColumnType(2));
        query.setTimestamp(1, Timestamp.from(TIME));
        query.setNull(3, Types.VARCHAR);
        fails("07001", query::executeQuery);
        query.setFloat(2, 36.6f);
        assertTrue(query.executeQuery().next());
        query.setTimestamp(1, Timestamp.from(TIME.plusNanos(1)));
        assertFalse(query.executeQuery().next());
        fails("07009", () -> query.setInt(4, 1));
        query.clearParameters();
        fails("07001", query::execute);
    }

    private String bound(Object value, int type) throws SQLException {
        PreparedStatement echo = db.prepareStatement("SELECT quote(?) AS v");
        echo.setObject(1, value, type);
        return values(echo.executeQuery(), "v");
    }

    /** A parameter is converted to the type that setObject names. */
    @Test
    void targetTypes() throws SQLException {
        assertEquals("12", bound("12", Types.INTEGER));
        assertEquals("12.0", bound(12, Types.DOUBLE));
        assertEquals("1.5", bound("1.50", Types.DECIMAL));
        assertEquals("'7'", bound(7, Types.VARCHAR));
        assertEquals("'c'", bound('c', Types.CHAR));
        assertEquals("1", bound("TRUE", Types.BOOLEAN));
        assertEquals("NULL", bound(null, Types.DATE));
        assertEquals("'1969-12-31'", bound(TIME, Types.DATE));
        assertEquals("'2026-01-10'", bound(Timestamp.valueOf("2026-01-10 23:00:00"), Types.DATE));
        assertEquals("'12:00:00'", bound(LocalTime.NOON, Types.TIME));
        fails("22018", () -> bound(1.5, Types.BIGINT));
        assertFalse(
                fails("22018", () -> bound("secret", Types.REAL)).toString().contains("secret"));
    }

    /** A date keeps its day before standard time and before the Gregorian calendar. */
    @Test
    void oldDates() throws SQLException {
        Calendar york = new GregorianCalendar(TimeZone.getTimeZone("America/New_York"));
        for (String day : List.of("1880-03-01", "0001-01-01")) {
            ResultSet row = first("SELECT date('" + day + "')");
            assertEquals(Timestamp.valueOf(day + " 00:00:00"), row.getTimestamp(1));
            york.setTime(row.getDate(1, york));
            assertEquals(1, york.get(Calendar.DAY_OF_MONTH));
            PreparedStatement echo = db.prepareStatement("SELECT ? AS day");
            echo.setDate(1, row.getDate(1, york), york);
            assertEquals(day, values(echo.executeQuery(), "day"));
        }
    }

    /** A number does not become infinite, or a day in 1970. */
    @Test
    void numbers() throws SQLException {
        ResultSet row = first("SELECT 1e300, 1e999, 20260131, 12345678.5, '18446744073709551616'");
        fails("22003", () -> row.getFloat(1));
        assertEquals(Float.POSITIVE_INFINITY, row.getFloat(2));
        fails("22018", () -> row.getDate(3));
        assertEquals("12345678.5", row.getString(4));
        assertEquals(BigInteger.TWO.pow(64), row.getObject(5, BigInteger.class));
    }

    /** Options in another driver's syntax do not become part of the address, which errors quote. */
    @Test
    void misplacedPassword() {
        for (String separator : List.of(";", "&")) {
            String wrong = "jdbc:kimberlite://localhost:1" + separator + "password=secret";
            var error =
                    assertThrows(InvalidArgumentException.class, () -> new JdbcUrl(wrong, null));
            assertFalse(error.toString().contains("secret"));
        }
    }

    /** Only repeatable reads keep a snapshot, and a past moment never becomes one. */
    @Test
    void transactions() throws SQLException {
        db.setAutoCommit(false);
        assertEquals(1, count());
        At past = At.position(append());
        assertEquals(2, count());
        append();
        db.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
        assertEquals(2, JdbcScope.asOf(past, this::count));
        assertEquals(3, count());
        append();
        assertEquals(4, JdbcScope.asOf(At.NOW, this::count));
        assertEquals(3, count());
        db.rollback();
        assertEquals(4, count());
    }

    /** Endless results are streamed, and release their query threads at the row limit. */
    @Test
    void streaming() throws SQLException {
        for (int i = 0; i < 10; i++) {
            Statement statement = db.createStatement();
            statement.setMaxRows(2);
            assertEquals(
                    "1 2",
                    values(statement.executeQuery(ENDLESS + "i, zeroblob(9999) FROM n"), "i"));
        }
    }

    /** A failed or cancelled result never appears complete. */
    @Test
    void partialResults() throws SQLException {
        ResultSet failing =
                first(ENDLESS + "abs(-9223372036854775000 - i) AS i, zeroblob(9999) FROM n");
        fails("22000", () -> values(failing, "i"));
        assertThrows(SQLException.class, failing::next);
        ResultSet cancelled = first(ENDLESS + "zeroblob(9999) FROM n");
        cancelled.getStatement().cancel();
        fails("57014", cancelled::next);
        fails("57014", cancelled::next);
    }

    /** A cancellation, an interrupt and a timeout each stop a query; its statement stays usable. */
    @Test
    void cancellation() throws Exception {
        Statement statement = db.createStatement();
        Executable endless = () -> statement.executeQuery(ENDLESS + "count(*) FROM n").next();
        for (boolean interrupt : List.of(false, true)) {
            var task = new FutureTask<>(() -> fails("57014", endless));
            Thread thread = new Thread(task);
            thread.start();
            for (thread.join(50); thread.isAlive(); thread.join(50)) {
                if (interrupt) {
                    thread.interrupt();
                } else {
                    statement.cancel();
                }
            }
            assertEquals(CallCancelledException.class, task.get().getCause().getClass());
        }
        statement.setQueryTimeout(1);
        assertThrows(SQLTimeoutException.class, endless);
        statement.setQueryTimeout(Integer.MAX_VALUE);
        assertTrue(statement.executeQuery("EXPLAIN QUERY PLAN SELECT 1").next());
    }

    /** Closing or running again closes what depends on it. */
    @Test
    void closing() throws SQLException {
        ResultSet old = first("SELECT 1");
        Statement statement = old.getStatement();
        ResultSet current = statement.executeQuery("SELECT 2");
        fails("HY010", old::next);
        old.close();
        assertTrue(current.next());
        statement.closeOnCompletion();
        current.close();
        assertTrue(statement.isClosed());
        ResultSet open = first("SELECT 3");
        assertTrue(db.isValid(0));
        db.close();
        assertTrue(open.isClosed());
        assertFalse(db.isValid(0));
        fails("08003", db::createStatement);
    }

    /** Metadata follows JDBC's patterns and order, and is not audited as a read. */
    @Test
    void metadata() throws SQLException {
        client.createStream("a_\"b", DataClass.PHI);
        client.createStream("ax\"b", DataClass.PHI);
        DatabaseMetaData meta = db.getMetaData();
        assertEquals(
                "a_\"b ax\"b visits",
                values(meta.getTables("", "%", null, new String[] {"TABLE"}), "TABLE_NAME"));
        assertEquals("", values(meta.getTables(null, "other", null, null), "TABLE_NAME"));
        assertEquals(
                "timestamp_ns 93 time_ns 93",
                values(
                        meta.getColumns(null, null, "A\\_%", "T%\\_n_"),
                        "COLUMN_NAME",
                        "DATA_TYPE"));
        assertEquals("id", values(meta.getPrimaryKeys(null, null, "a_\"b"), "COLUMN_NAME"));
        assertEquals(
                "id 2 stream 1",
                values(meta.getPrimaryKeys(null, null, "_events"), "COLUMN_NAME", "KEY_SEQ"));
        assertEquals(0, client.query("SELECT 1 FROM _audit WHERE operation = 'query'").size());
        List<String> described =
                List.of(values(meta.getColumns(null, null, null, null), "TABLE_NAME").split(" "));
        JdbcContract.SYSTEM_TABLES
                .keySet()
                .forEach(name -> assertTrue(described.contains(name), name));
    }

    /** A tool finds the tables by descending from the catalog, and can query what it found. */
    @Test
    void schemas() throws SQLException {
        client.createView("ids", "SELECT id FROM visits");
        DatabaseMetaData meta = db.getMetaData();
        String catalog = values(meta.getCatalogs(), "TABLE_CAT");
        String schema = values(meta.getSchemas(catalog, "m_i%"), "TABLE_SCHEM");
        assertEquals(List.of(catalog, schema), List.of(db.getCatalog(), db.getSchema()));
        assertEquals("kimberlite main", values(meta.getSchemas(), "TABLE_CATALOG", "TABLE_SCHEM"));
        String[] name = {"TABLE_CAT", "TABLE_SCHEM", "TABLE_NAME"};
        for (String table : List.of("visits", "ids", "_streams")) {
            String expected = "kimberlite main " + table;
            assertEquals(expected, values(meta.getTables(catalog, schema, table, null), name));
            assertEquals(expected, values(meta.getTables("", "", table, null), name));
            assertEquals(expected, values(meta.getColumns(null, "MA%", table, "id"), name));
            first(String.format("SELECT \"%s\".\"%s\".id FROM \"%1$s\".\"%2$s\"", schema, table));
        }
        assertEquals("id", values(meta.getPrimaryKeys(catalog, schema, "visits"), "COLUMN_NAME"));
        assertFalse(meta.getSchemas(null, "public").next());
        assertFalse(meta.getSchemas("other", null).next());
        assertFalse(meta.getColumns("other", schema, "visits", null).next());
    }

    /** Views are listed with their declared types, which their values have. */
    @Test
    void views() throws SQLException {
        client.createView(
                "facts",
                """
                SELECT data ->> 'n' AS n, data ->> 'temp' AS t, data ->> 'paid' AS paid,
                       data ->> 'born' AS born, data ->> 'born' AS at, data -> 'n' AS j FROM visits
                """,
                CreateViewOptions.DEFAULT.withColumns(
                        "n integer, t real, paid boolean, born date, at timestamp, j json"));
        DatabaseMetaData meta = db.getMetaData();
        assertEquals(
                "facts",
                values(meta.getTables(null, null, "%", new String[] {"VIEW"}), "TABLE_NAME"));
        assertEquals(
                "INTEGER REAL BOOLEAN DATE TIMESTAMP JSON",
                values(meta.getColumns(null, null, "facts", "%"), "TYPE_NAME"));
        ResultSet row = first("SELECT * FROM facts");
        Timestamp midnight = Timestamp.from(Instant.parse("1975-03-01T00:00:00Z"));
        List<?> expected = List.of(7L, 36.6, true, Date.valueOf("1975-03-01"), midnight, "\"7\"");
        for (int i = 0; i < expected.size(); i++) {
            assertEquals(expected.get(i), row.getObject(i + 1));
        }
        assertEquals(LocalDate.of(1975, 3, 1), row.getObject("born", LocalDate.class));
    }

    /** Invalid settings are rejected without quoting a value or creating a database. */
    @Test
    void invalidSettings(@TempDir Path directory) throws SQLException {
        String options =
                "as_of=secret as_of= asof=1 purpose=secret tls=secret secret password=secret"
                        + " keepalive_ms=secret timeout_ms=1 acting_for=%secret";
        for (String option : options.split(" ", -1)) {
            var error = fails("22023", () -> DriverManager.getConnection(url + "&" + option));
            assertFalse(error.toString().contains("secret"), option);
        }
        for (String start : List.of("", "//secret@", "//:secret", "///secret")) {
            fails("22023", () -> DriverManager.getConnection(url.replace("//", start)));
        }
        Properties misspelled = new Properties();
        misspelled.setProperty("asOf", "1");
        fails("22023", () -> DriverManager.getConnection(url, misspelled));
        Path missing = directory.resolve("missing");
        assertThrows(
                SQLException.class,
                () ->
                        DriverManager.getConnection(
                                "jdbc:kimberlite://?address=embedded:" + missing));
        assertFalse(Files.exists(missing));
        try (Connection other = DriverManager.getConnection(url.replace("//", "//:secret@"))) {
            assertEquals(url, other.getMetaData().getURL());
        }
    }

    /**
     * The compiler cannot check a proxy. Every method returns its declared type or throws
     * SQLException, all metadata is supported, and no implementation has a wrong signature.
     */
    @Test
    void everyMethod() throws Exception {
        Map<Class<?>, Object> samples =
                Map.of(
                        int.class,
                        1,
                        String.class,
                        "a",
                        Class.class,
                        Object.class,
                        Properties.class,
                        new Properties());
        List<Callable<?>> factories =
                List.of(
                        () -> db,
                        () -> db.getMetaData(),
                        () -> db.createStatement(),
                        () -> db.prepareStatement("SELECT ?"),
                        () -> db.prepareStatement("SELECT ?").getParameterMetaData(),
                        () -> first("SELECT 1 AS a"),
                        () -> first("SELECT 1").getMetaData());
        for (Callable<?> factory : factories) {
            Object sample = factory.call();
            Class<?> api = sample.getClass().getInterfaces()[0];
            for (Method own : Proxy.getInvocationHandler(sample).getClass().getDeclaredMethods()) {
                if (Modifier.isPublic(own.getModifiers())) {
                    assertNotNull(api.getMethod(own.getName(), own.getParameterTypes()));
                }
            }
            for (Method method : api.getMethods()) {
                Object[] arguments =
                        Stream.of(method.getParameterTypes())
                                .map(
                                        type ->
                                                samples.getOrDefault(
                                                        type,
                                                        Array.get(Array.newInstance(type, 1), 0)))
                                .toArray();
                try {
                    method.invoke(factory.call(), arguments);
                } catch (InvocationTargetException e) {
                    assertTrue(
                            e.getCause() instanceof SQLException
                                    && !api.getName().endsWith("MetaData"),
                            method + ": " + e.getCause());
                }
                if (db.isClosed()) {
                    open();
                }
                db.setNetworkTimeout(Runnable::run, 0);
            }
        }
        for (String name : JdbcDatabaseMetaData.CAPABILITIES) {
            assertEquals(true, DatabaseMetaData.class.getMethod(name).invoke(db.getMetaData()));
        }
    }
}

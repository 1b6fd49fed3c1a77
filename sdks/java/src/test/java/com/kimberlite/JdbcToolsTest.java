package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.zaxxer.hikari.HikariDataSource;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.core.DataClassRowMapper;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.namedparam.NamedParameterJdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLClientInfoException;
import java.sql.SQLException;
import java.sql.SQLInvalidAuthorizationSpecException;
import java.sql.Statement;
import java.time.Instant;
import java.util.Currency;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;

/** HikariCP, Spring and SQLLine use the driver against a server. */
class JdbcToolsTest {
    private static final Instant TIME = Instant.parse("2026-01-10T12:00:00Z");

    record Visit(int id, Instant time, String wardName, Double cost) {}

    @TempDir private Path directory;
    private final HikariDataSource pool = new HikariDataSource();
    private final JdbcTemplate jdbc = new JdbcTemplate(pool);
    private TestServer server;
    private KimberliteClient client;
    private long firstPosition;

    @BeforeEach
    void start() throws Exception {
        server = new TestServer(directory);
        client = server.connect();
        firstPosition = append();
        append();
        pool.setJdbcUrl(server.jdbcUrl());
        pool.setPassword(TestServer.TOKEN);
        pool.setMaximumPoolSize(1);
    }

    @AfterEach
    void stop() {
        pool.close();
        client.close();
        server.close();
    }

    private long append() {
        StreamId visits = client.createStream("visits", DataClass.PHI);
        return client.append(visits, NewEvent.of("{\"ward\":\"north\"}").withTime(TIME)).position();
    }

    /** With connect_on_first_use, a connection opens while its server is down. */
    @Test
    void connectsOnFirstUse(@TempDir Path later) throws Exception {
        int port = TestServer.freePort();
        String url = "jdbc:kimberlite://:" + TestServer.TOKEN + "@127.0.0.1:" + port;
        Properties properties = new Properties();
        properties.put("connect_on_first_use", true);
        try (Connection byUrl = DriverManager.getConnection(url + "?connect_on_first_use=true");
                Connection byProperty = DriverManager.getConnection(url, properties);
                TestServer started = new TestServer(later, port)) {
            assertEquals(port, started.port());
            for (Connection connection : List.of(byUrl, byProperty)) {
                assertTrue(connection.createStatement().executeQuery("SELECT 1").next());
            }
        }
    }

    /** Returns how many events a query saw, and the person in its audit record. */
    private String probe(String label) {
        String sql = "SELECT count(data) AS " + label + " FROM visits";
        Long count = jdbc.queryForObject(sql, Long.class);
        Row record =
                client.query("SELECT acting_for, purpose FROM _audit WHERE sql = ?", List.of(sql))
                        .get(0);
        return count + " " + record.get(0) + " " + record.get(1);
    }

    /** Borrowers of one connection never see each other's scope, even after a failure. */
    @Test
    void scopesDoNotLeak() throws SQLException {
        pool.setAutoCommit(false);
        pool.setTransactionIsolation("TRANSACTION_SERIALIZABLE");
        Connection physical;
        try (Connection borrowed = pool.getConnection()) {
            physical = borrowed.unwrap(Connection.class);
            assertThrows(
                    SQLClientInfoException.class,
                    () -> borrowed.setClientInfo("acting_for", "lee"));
        }
        JdbcScope.Action<Object, SQLException> borrower =
                () -> {
                    assertEquals("1 kim null", JdbcScope.actingFor("kim", null, () -> probe("a")));
                    assertEquals("1 lee care", probe("b"));
                    assertEquals(
                            "2 null null", CompletableFuture.supplyAsync(() -> probe("c")).join());
                    try (Connection borrowed = pool.getConnection()) {
                        assertSame(physical, borrowed.unwrap(Connection.class));
                        // The pool does not see this transaction, and so does not roll it back.
                        physical.createStatement().execute("SELECT 1");
                    }
                    throw new SQLException("the borrower failed");
                };
        At past = At.position(firstPosition);
        var error =
                assertThrows(
                        SQLException.class,
                        () ->
                                JdbcScope.actingFor(
                                        "lee", "care", () -> JdbcScope.asOf(past, borrower)));
        assertEquals("the borrower failed", error.getMessage());
        assertEquals("2 null null", probe("d"));
        append();
        assertEquals("3 null null", probe("e"));
    }

    /** A pool's own settings apply again after a scope. */
    @Test
    void poolDefaults() {
        pool.setJdbcUrl(server.jdbcUrl() + "/1?acting_for=dr%20lee&purpose=reports");
        pool.addDataSourceProperty("as_of", firstPosition);
        assertEquals("1 kim null", JdbcScope.actingFor("kim", null, () -> probe("a")));
        assertEquals("2 dr lee reports", JdbcScope.asOf(At.time(Instant.now()), () -> probe("b")));
        assertEquals("1 dr lee reports", probe("c"));
    }

    /** Spring maps rows and parameters, translates errors and manages transactions. */
    @Test
    void spring() {
        String sql =
                """
                SELECT id, time, data ->> 'ward' AS ward_name, data ->> 'cost' AS cost
                FROM visits WHERE id IN (:ids) AND time >= :since
                """;
        assertEquals(
                List.of(new Visit(1, TIME, "north", null)),
                new NamedParameterJdbcTemplate(jdbc)
                        .query(
                                sql,
                                Map.of("ids", List.of(1, 5), "since", TIME),
                                new DataClassRowMapper<>(Visit.class)));
        assertTrue(
                jdbc.queryForRowSet("SELECT * FROM visits WHERE type IS ?", (Object) null).last());
        assertThrows(BadSqlGrammarException.class, () -> jdbc.queryForList("SELECT * FROM other"));
        var write = assertThrows(RuntimeException.class, () -> jdbc.update("DELETE FROM visits"));
        assertTrue(write.getMessage().contains("read-only"));
        var transaction = new TransactionTemplate(new DataSourceTransactionManager(pool));
        transaction.setIsolationLevel(Connection.TRANSACTION_REPEATABLE_READ);
        transaction.executeWithoutResult(
                status -> {
                    assertEquals("2 null null", probe("a"));
                    append();
                    assertEquals("2 null null", probe("b"));
                });
        assertEquals("3 null null", probe("c"));
    }

    /** Connecting checks the token, and validation reaches the server. */
    @Test
    void validation() throws SQLException {
        assertThrows(
                SQLInvalidAuthorizationSpecException.class,
                () -> DriverManager.getConnection(server.jdbcUrl(), "", "wrong"));
        try (Connection borrowed = pool.getConnection()) {
            assertTrue(borrowed.isValid(0));
            server.close();
            assertFalse(borrowed.isValid(1));
        }
    }

    /** The pool keeps a connection after a caller's mistake, and discards it once it is lost. */
    @Test
    void eviction() throws SQLException {
        try (Connection borrowed = pool.getConnection()) {
            Statement statement = borrowed.createStatement();
            ResultSet row = borrowed.createStatement().executeQuery("SELECT 'USD'");
            assertTrue(row.next());
            for (Executable mistake :
                    List.<Executable>of(
                            () -> row.getObject(1, Currency.class),
                            () -> row.getBlob(1),
                            row::previous,
                            borrowed::setSavepoint,
                            () -> borrowed.setClientInfo("ApplicationName", "reports"),
                            () -> borrowed.prepareCall("SELECT 1"),
                            () -> statement.executeQuery("SELECT * FROM other"),
                            () -> statement.executeUpdate("DELETE FROM visits"))) {
                SQLException error = assertThrows(SQLException.class, mistake);
                assertFalse(borrowed.isClosed(), error.toString());
            }
            assertEquals("USD", row.getString(1));
            server.close();
            assertEvicted(borrowed, "SELECT 1");
        }
    }

    /** The connection is discarded too if the server goes away after a statement was sent. */
    @Test
    void evictionDuringAStatement() throws Exception {
        try (TestProxy proxy = new TestProxy(server.port(), "last statement")) {
            pool.setJdbcUrl("jdbc:kimberlite://127.0.0.1:" + proxy.port());
            try (Connection borrowed = pool.getConnection()) {
                assertTrue(borrowed.createStatement().executeQuery("SELECT 1").next());
                assertEvicted(borrowed, "SELECT 'last statement'");
            }
        }
    }

    private static void assertEvicted(Connection borrowed, String sql) throws SQLException {
        Statement statement = borrowed.createStatement();
        // A statement waits until its deadline for the server to return.
        statement.setQueryTimeout(2);
        var lost = assertThrows(SQLException.class, () -> statement.executeQuery(sql));
        assertEquals("08006", lost.getSQLState(), lost.toString());
        assertTrue(borrowed.isClosed());
    }

    /** SQLLine finds the driver, browses the metadata and prints results. */
    @Test
    void sqlLine() throws Exception {
        Files.writeString(
                directory.resolve("script"),
                """
                !dbinfo
                !typeinfo
                !tables
                !columns visits
                !primarykeys visits
                SELECT id, time, data, data ->> 'ward' FROM visits;
                """,
                UTF_8);
        List<String> command =
                Programs.java("-Duser.home=" + directory, "-Duser.timezone=UTC", "sqlline.SqlLine");
        command.addAll(List.of("-u", server.jdbcUrl(), "-n", "any", "-p", TestServer.TOKEN));
        command.addAll(List.of("--outputformat=csv", "--run=script"));
        Programs.Output output = Programs.run(command, directory);
        assertEquals(0, output.exitCode(), output.text());
        assertFalse(output.text().contains("Error"), output.text());
        for (String expected :
                List.of(
                        "'visits','TABLE'",
                        "'visits','time','93','TIMESTAMP'",
                        "'visits','id','1'",
                        "'1','2026-01-10 12:00:00.0','{\"ward\":\"north\"}','north'")) {
            assertTrue(output.text().contains(expected), output.text());
        }
    }
}

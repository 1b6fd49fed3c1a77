package com.kimberlite;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLClientInfoException;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.Executor;
import java.util.function.Function;

/** A connection. A transaction is only a position, and holds nothing in the database. */
final class JdbcConnection extends JdbcObject<Connection> {
    static final Set<Integer> ISOLATION_LEVELS =
            Set.of(
                    Connection.TRANSACTION_READ_UNCOMMITTED,
                    Connection.TRANSACTION_READ_COMMITTED,
                    Connection.TRANSACTION_REPEATABLE_READ,
                    Connection.TRANSACTION_SERIALIZABLE);

    final JdbcUrl url;
    private final KimberliteClient client;

    /** Weak, so that a long-lived connection does not accumulate forgotten statements. */
    private final Set<JdbcStatement> statements =
            Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

    private boolean autoCommit = true;
    private int isolation = Connection.TRANSACTION_READ_COMMITTED;
    private int networkTimeoutMs;

    /** The state that the transaction sees; the newest until its first query. */
    private At snapshot = At.NOW;

    JdbcConnection(JdbcUrl url) {
        super(Connection.class);
        this.url = url;
        client = url.connect();
    }

    /** Pools pass huge timeouts to mean none, which the library would reject. */
    static long timeoutMs(long requestedMs) {
        return Math.min(requestedMs, JdbcContract.MAX_TIMEOUT_MS);
    }

    private KimberliteClient withTimeout(int seconds) {
        long ms = timeoutMs(seconds > 0 ? seconds * 1000L : networkTimeoutMs);
        return ms == 0 ? client : client.withTimeout(Duration.ofMillis(ms));
    }

    /** Runs an action with the client of the calling thread's person. */
    <R> R call(int timeoutSeconds, Function<KimberliteClient, R> action) {
        JdbcScope.Actor actor = JdbcScope.ACTOR.get() == null ? url.actor : JdbcScope.ACTOR.get();
        if (actor == null) {
            return action.apply(withTimeout(timeoutSeconds));
        }
        try (var acting = withTimeout(timeoutSeconds).actingFor(actor.user(), actor.purpose())) {
            return action.apply(acting);
        }
    }

    /** The state that the calling thread's next query sees. */
    At moment() {
        At chosen = JdbcScope.AS_OF.get() == null ? url.asOf : JdbcScope.AS_OF.get();
        return chosen == null ? snapshot : chosen;
    }

    /**
     * Starts the transaction's snapshot. A past moment never does, or it would outlive its scope.
     */
    void observed(long position) {
        if (!autoCommit
                && isolation >= Connection.TRANSACTION_REPEATABLE_READ
                && snapshot.equals(At.NOW)
                && moment().equals(At.NOW)) {
            snapshot = At.position(position);
        }
    }

    public void setAutoCommit(boolean enabled) {
        if (enabled) {
            snapshot = At.NOW;
        }
        autoCommit = enabled;
    }

    public void setTransactionIsolation(int level) throws SQLException {
        if (!ISOLATION_LEVELS.contains(level)) {
            throw JdbcErrors.unsupported("isolation level " + level);
        } else if (level < Connection.TRANSACTION_REPEATABLE_READ) {
            snapshot = At.NOW;
        }
        isolation = level;
    }

    public void commit() {
        snapshot = At.NOW;
    }

    public void rollback() {
        commit();
    }

    public void setNetworkTimeout(Executor executor, int ms) {
        JdbcErrors.checkNotNegative("the timeout", ms);
        networkTimeoutMs = ms;
    }

    /**
     * Looks up the empty stream name, which the database rejects as invalid. A query would be
     * denied and audited if the token requires a person.
     */
    public boolean isValid(int seconds) {
        JdbcErrors.checkNotNegative("the timeout", seconds);
        try {
            withTimeout(seconds).stream("");
            return true;
        } catch (KimberliteException e) {
            return e instanceof InvalidArgumentException && !isClosed();
        }
    }

    /** Pools do not reset client info, so it must not carry a person or a moment. */
    public void setClientInfo(String name, String value) throws SQLClientInfoException {
        if (value == null) {
            return;
        }
        throw new SQLClientInfoException(
                "client info is not supported; set acting_for and as_of in the URL or with"
                        + " JdbcScope",
                JdbcErrors.NOT_SUPPORTED,
                Map.of());
    }

    public void setClientInfo(Properties properties) throws SQLClientInfoException {
        for (String name : properties.stringPropertyNames()) {
            setClientInfo(name, properties.getProperty(name));
        }
    }

    @Override
    public boolean isClosed() {
        return client.operations().connection().closed();
    }

    public void close() {
        List.copyOf(statements).forEach(JdbcStatement::close);
        client.close();
    }

    public void abort(Executor executor) {
        close();
    }

    /** The result set's type and concurrency are optional, and start at the given argument. */
    private Statement register(
            JdbcStatement statement, Method method, Object[] arguments, int first)
            throws SQLException {
        if (arguments.length >= first + 2) {
            acceptOnly(ResultSet.TYPE_FORWARD_ONLY, method, arguments[first]);
            acceptOnly(ResultSet.CONCUR_READ_ONLY, method, arguments[first + 1]);
        }
        statements.add(statement);
        return statement.proxy;
    }

    @Override
    Object fallback(Method method, Object[] arguments) throws Throwable {
        return switch (method.getName()) {
            case "createStatement" ->
                    register(new JdbcStatement(Statement.class, this), method, arguments, 0);
            case "prepareStatement" ->
                    register(
                            new JdbcPreparedStatement(this, (String) arguments[0]),
                            method,
                            arguments,
                            1);
            case "getMetaData" -> new JdbcDatabaseMetaData(this).proxy;
            case "getAutoCommit" -> autoCommit;
            case "getTransactionIsolation" -> isolation;
            case "getNetworkTimeout" -> networkTimeoutMs;
            case "getHoldability" -> ResultSet.HOLD_CURSORS_OVER_COMMIT;
            case "setHoldability" ->
                    acceptOnly(ResultSet.HOLD_CURSORS_OVER_COMMIT, method, arguments[0]);
            case "getClientInfo" -> arguments.length == 0 ? new Properties() : null;
            case "getTypeMap" -> new HashMap<>();
            case "nativeSQL" -> arguments[0];
            case "isReadOnly" -> true;
            case "getCatalog" -> JdbcDatabaseMetaData.CATALOG;
            case "getSchema" -> JdbcDatabaseMetaData.SCHEMA;
            case "setReadOnly", "setCatalog", "setSchema" -> null;
            default -> super.fallback(method, arguments);
        };
    }
}

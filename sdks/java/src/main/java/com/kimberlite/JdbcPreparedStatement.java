package com.kimberlite;

import java.lang.reflect.Method;
import java.sql.ParameterMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.ResultSetMetaData;
import java.sql.SQLException;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.BitSet;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A statement with parameters. It only keeps its text; the database caches compiled statements. */
final class JdbcPreparedStatement extends JdbcStatement {
    /** A placeholder, or a string, name or comment, in which a question mark is not one. */
    private static final Pattern TOKEN =
            Pattern.compile(
                    "\\?([0-9]{0,6})|'[^']*'?|\"[^\"]*\"?|`[^`]*`?|\\[[^]]*|--[^\n]*"
                            + "|/\\*.*?(?:\\*/|\\z)",
                    Pattern.DOTALL);

    private final String sql;
    private final Object[] params;
    private final BitSet bound = new BitSet();

    /** The offsets other than UTC, by the parameter's number. */
    private final Map<Integer, ZoneOffset> offsets = new TreeMap<>();

    JdbcPreparedStatement(JdbcConnection connection, String sql) {
        super(PreparedStatement.class, connection);
        this.sql = checkSql(sql);
        int count = 0;
        for (Matcher token = TOKEN.matcher(sql); token.find(); ) {
            String number = token.group(1);
            if (number != null) {
                count = number.isEmpty() ? count + 1 : Math.max(count, Integer.parseInt(number));
            }
        }
        params = new Object[count];
    }

    public ResultSet executeQuery() throws SQLException {
        int unbound = bound.nextClearBit(0);
        if (unbound < params.length) {
            throw new SQLException("parameter " + (unbound + 1) + " has no value", "07001");
        }
        return run(sqlWithOffsets(), Arrays.asList(params));
    }

    /**
     * The offsets follow the statement, so that a time that it uses as a string keeps its text in
     * UTC. The semicolon keeps the comment out of the last column's name.
     */
    private String sqlWithOffsets() {
        if (offsets.isEmpty()) {
            return sql;
        }
        StringBuilder text = new StringBuilder(sql).append("\n; -- utc_offsets:");
        offsets.forEach((number, offset) -> text.append(' ').append(number + "=" + offset));
        return text.toString();
    }

    @Override
    public ResultSet executeQuery(String other) throws SQLException {
        throw new SQLException("a prepared statement cannot run other SQL", "HY010");
    }

    public boolean execute() throws SQLException {
        return executeQuery() != null;
    }

    public void clearParameters() {
        bound.clear();
        offsets.clear();
        Arrays.fill(params, null);
    }

    public ResultSetMetaData getMetaData() {
        JdbcQuery query =
                new JdbcQuery(sqlWithOffsets(), Arrays.asList(params), connection.moment());
        return new JdbcColumns(connection.call(timeoutSeconds, query::describe)).proxy;
    }

    public ParameterMetaData getParameterMetaData() {
        return new JdbcObject<ParameterMetaData>(ParameterMetaData.class) {
            @Override
            Object fallback(Method method, Object[] arguments) throws Throwable {
                if (method.getName().equals("getParameterCount")) {
                    return params.length;
                }
                JdbcErrors.index("parameter", (int) arguments[0], params.length);
                return switch (method.getName()) {
                    case "getParameterType" -> JdbcType.ANY.code;
                    case "getParameterTypeName" -> JdbcType.ANY.name();
                    case "getParameterClassName" -> JdbcType.ANY.javaClass.getName();
                    case "getParameterMode" -> ParameterMetaData.parameterModeIn;
                    case "isNullable" -> ParameterMetaData.parameterNullable;
                    case "isSigned" -> true;
                    case "getPrecision", "getScale" -> 0;
                    default -> super.fallback(method, arguments);
                };
            }
        }.proxy;
    }

    private Object bind(int number, JdbcParameters.Parameter parameter) throws SQLException {
        int index = JdbcErrors.index("parameter", number, params.length);
        params[index] = parameter.value();
        offsets.put(number, parameter.offset());
        offsets.remove(number, ZoneOffset.UTC);
        bound.set(index);
        return null;
    }

    @Override
    Object fallback(Method method, Object[] arguments) throws Throwable {
        return switch (method.getName()) {
            case "setNull" -> bind((int) arguments[0], new JdbcParameters.Parameter(null));
            case "setBoolean",
                    "setByte",
                    "setShort",
                    "setInt",
                    "setLong",
                    "setFloat",
                    "setDouble",
                    "setBigDecimal",
                    "setString",
                    "setNString",
                    "setBytes",
                    "setDate",
                    "setTime",
                    "setTimestamp",
                    "setObject" ->
                    bind((int) arguments[0], JdbcParameters.of(arguments));
            default -> super.fallback(method, arguments);
        };
    }
}

package com.kimberlite;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.RowIdLifetime;
import java.sql.Types;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Lists tables and views without reading events. All are in one catalog and one schema. */
final class JdbcDatabaseMetaData extends JdbcObject<DatabaseMetaData> {
    /** As in PostgreSQL, the catalog only names the database. Statements do not use it. */
    static final String CATALOG = "kimberlite";

    /** The qualifier that SQL accepts before any table or view. */
    static final String SCHEMA = "main";

    /** The methods that return true. */
    static final Set<String> CAPABILITIES =
            Set.of(
                    """
                    isReadOnly nullsAreSortedLow nullPlusNonNullIsNull storesMixedCaseIdentifiers
                    storesMixedCaseQuotedIdentifiers supportsColumnAliasing supportsUnion
                    supportsUnionAll supportsTableCorrelationNames supportsExpressionsInOrderBy
                    supportsOrderByUnrelated supportsGroupBy supportsGroupByUnrelated
                    supportsGroupByBeyondSelect supportsLikeEscapeClause supportsOuterJoins
                    supportsFullOuterJoins supportsLimitedOuterJoins supportsCorrelatedSubqueries
                    supportsSubqueriesInComparisons supportsSubqueriesInExists
                    supportsSubqueriesInIns supportsTransactions supportsMultipleTransactions
                    supportsOpenCursorsAcrossCommit supportsOpenCursorsAcrossRollback
                    supportsOpenStatementsAcrossCommit supportsOpenStatementsAcrossRollback
                    supportsSchemasInDataManipulation
                    """
                            .split("\\s"));

    private static final JdbcContract.Table VIEW = new JdbcContract.Table(List.of("*"), List.of());

    private record Relation(String type, String name, JdbcContract.Table table) {
        /** Relations with the same key have the same columns. */
        Object columnsKey() {
            return type.equals("TABLE") ? table : name;
        }
    }

    private final JdbcConnection connection;

    JdbcDatabaseMetaData(JdbcConnection connection) {
        super(DatabaseMetaData.class);
        this.connection = connection;
    }

    /** Matches like SQL's LIKE with the escape character \, or everything for null. */
    private static Predicate<String> like(String pattern) {
        if (pattern == null) {
            return name -> true;
        }
        // Each part between percent signs is an atomic group, which prevents backtracking.
        StringBuilder regex = new StringBuilder("(?is)(?>");
        for (var points = pattern.codePoints().iterator(); points.hasNext(); ) {
            int point = points.nextInt();
            if (point == '%' || point == '_') {
                regex.append(point == '%' ? ")(?>.*?" : ".");
            } else {
                int literal = point == '\\' && points.hasNext() ? points.nextInt() : point;
                regex.append(Pattern.quote(Character.toString(literal)));
            }
        }
        return Pattern.compile(regex + "\\z)").asMatchPredicate();
    }

    private List<String> names(String table, String pattern) {
        String sql = "SELECT name FROM " + table + " WHERE name LIKE ? ESCAPE '\\'";
        List<String> params = List.of(pattern == null ? "%" : pattern);
        return connection
                .call(0, client -> client.queryAt(connection.moment(), sql, params))
                .stream()
                .map(row -> row.getString(0))
                .toList();
    }

    /** The empty name matches too, because no table needs a qualifier. */
    private static boolean includesTables(String catalog, String schema) {
        return Stream.of(CATALOG, "").anyMatch(like(catalog))
                && Stream.of(SCHEMA, "").anyMatch(like(schema));
    }

    /** Adds the columns that identify a relation to a row. */
    private static Map<String, Object> rowOf(Relation relation, Map<String, ?> others) {
        Map<String, Object> row = new HashMap<>(others);
        row.put("TABLE_CAT", CATALOG);
        row.put("TABLE_SCHEM", SCHEMA);
        row.put("TABLE_NAME", relation.name());
        return row;
    }

    public ResultSet getCatalogs() {
        return JdbcListings.of("getCatalogs", Stream.of(Map.of("TABLE_CAT", CATALOG)));
    }

    public ResultSet getSchemas() {
        return getSchemas(null, null);
    }

    public ResultSet getSchemas(String catalog, String schema) {
        Map<String, String> row = Map.of("TABLE_SCHEM", SCHEMA, "TABLE_CATALOG", CATALOG);
        return JdbcListings.of(
                "getSchemas", includesTables(catalog, schema) ? Stream.of(row) : Stream.empty());
    }

    /** The matching relations, ordered by name. */
    private List<Relation> relations(String catalog, String schema, String pattern) {
        List<Relation> all = new ArrayList<>();
        if (includesTables(catalog, schema)) {
            JdbcContract.SYSTEM_TABLES.forEach(
                    (name, table) -> all.add(new Relation("SYSTEM TABLE", name, table)));
            all.removeIf(relation -> !like(pattern).test(relation.name()));
            for (String name : names("_streams", pattern)) {
                all.add(new Relation("TABLE", name, JdbcContract.STREAM));
            }
            for (String name : names("_views", pattern)) {
                all.add(new Relation("VIEW", name, VIEW));
            }
        }
        all.sort(Comparator.comparing(Relation::name));
        return all;
    }

    public ResultSet getTables(String catalog, String schema, String pattern, String[] types) {
        return JdbcListings.of(
                "getTables",
                relations(catalog, schema, pattern).stream()
                        .filter(
                                found ->
                                        types == null
                                                || Arrays.asList(types).contains(found.type()))
                        .sorted(Comparator.comparing(Relation::type))
                        .map(found -> rowOf(found, Map.of("TABLE_TYPE", found.type()))));
    }

    public ResultSet getTableTypes() {
        return JdbcListings.of(
                "getTableTypes",
                Stream.of("SYSTEM TABLE", "TABLE", "VIEW").map(type -> Map.of("TABLE_TYPE", type)));
    }

    public ResultSet getColumns(String catalog, String schema, String pattern, String column) {
        List<Relation> relations = relations(catalog, schema, pattern);
        Map<Object, List<JdbcColumns.Entry>> described = new HashMap<>();
        relations.removeIf(
                found ->
                        described.computeIfAbsent(found.columnsKey(), key -> describe(found))
                                == null);
        Predicate<String> matches = like(column);
        return JdbcListings.of(
                "getColumns",
                relations.stream()
                        .flatMap(found -> columnRows(found, described.get(found.columnsKey())))
                        .filter(row -> matches.test((String) row.get("COLUMN_NAME"))));
    }

    /**
     * Returns null if the caller cannot query the relation, so that the others are still listed.
     */
    private List<JdbcColumns.Entry> describe(Relation relation) {
        String columns = String.join(", ", relation.table().selectList());
        String sql = "SELECT " + columns + " FROM \"" + relation.name().replace("\"", "\"\"") + '"';
        try {
            return connection.call(0, new JdbcQuery(sql, List.of(), connection.moment())::describe);
        } catch (PermissionDeniedException | QuerySyntaxException | StreamNotFoundException e) {
            if (e.reason() == ErrorReason.ACTOR_REQUIRED) {
                throw e;
            }
            return null;
        }
    }

    private static Stream<Map<String, Object>> columnRows(
            Relation relation, List<JdbcColumns.Entry> columns) {
        List<Map<String, Object>> rows = new ArrayList<>();
        for (JdbcColumns.Entry column : columns) {
            Map<String, Object> row = rowOf(relation, typeRow(column.type()));
            row.put("COLUMN_NAME", column.name());
            row.put("COLUMN_SIZE", (long) column.precision());
            row.put("DECIMAL_DIGITS", (long) column.scale());
            row.put("ORDINAL_POSITION", rows.size() + 1L);
            if (relation.table().key().contains(column.name())) {
                row.put("NULLABLE", (long) DatabaseMetaData.columnNoNulls);
                row.put("IS_NULLABLE", "NO");
            }
            rows.add(row);
        }
        return rows.stream();
    }

    /** What getTypeInfo and getColumns report about a type. */
    private static Map<String, Object> typeRow(JdbcType type) {
        Map<String, Object> row = new HashMap<>();
        row.put("TYPE_NAME", type.name());
        row.put("DATA_TYPE", (long) type.code);
        row.put("PRECISION", (long) type.precision);
        row.put("MAXIMUM_SCALE", (long) type.scale());
        row.put("NUM_PREC_RADIX", 10L);
        row.put("NULLABLE", (long) DatabaseMetaData.columnNullable);
        row.put("IS_NULLABLE", "YES");
        row.put("IS_AUTOINCREMENT", "NO");
        row.put("IS_GENERATEDCOLUMN", "NO");
        row.put("SEARCHABLE", (long) DatabaseMetaData.typeSearchable);
        row.put("CASE_SENSITIVE", type.code == Types.VARCHAR);
        if (!type.isNumeric() && type != JdbcType.BOOLEAN) {
            row.put("LITERAL_PREFIX", type == JdbcType.BLOB ? "x'" : "'");
            row.put("LITERAL_SUFFIX", "'");
        }
        return row;
    }

    public ResultSet getTypeInfo() {
        return JdbcListings.of(
                "getTypeInfo",
                Stream.of(JdbcType.values())
                        .sorted(Comparator.comparingInt(type -> type.code))
                        .map(JdbcDatabaseMetaData::typeRow));
    }

    public ResultSet getPrimaryKeys(String catalog, String schema, String table) {
        String pattern = table == null ? null : table.replaceAll("[%_\\\\]", "\\\\$0");
        List<Map<String, ?>> rows = new ArrayList<>();
        for (Relation found : relations(catalog, schema, pattern)) {
            List<String> key = found.table().key();
            for (String name : key.stream().sorted().toList()) {
                long number = key.indexOf(name) + 1L;
                rows.add(rowOf(found, Map.of("COLUMN_NAME", name, "KEY_SEQ", number)));
            }
        }
        return JdbcListings.of("getPrimaryKeys", rows.stream());
    }

    public boolean supportsResultSetConcurrency(int type, int concurrency) {
        return type == ResultSet.TYPE_FORWARD_ONLY && concurrency == ResultSet.CONCUR_READ_ONLY;
    }

    @Override
    Object fallback(Method method, Object[] arguments) throws Throwable {
        return switch (method.getName()) {
            case "getConnection" -> connection.proxy;
            case "getURL" -> connection.url.redacted;
            case "getDatabaseProductName" -> "Kimberlite";
            case "getDriverName" -> "Kimberlite JDBC";
            // The library does not expose the server's version.
            case "getDriverVersion", "getDatabaseProductVersion" ->
                    KimberliteClient.libraryVersion();
            case "getDriverMajorVersion", "getDatabaseMajorVersion" ->
                    KimberliteDriver.versionPart(0);
            case "getDriverMinorVersion", "getDatabaseMinorVersion" ->
                    KimberliteDriver.versionPart(1);
            case "getJDBCMajorVersion" -> 4;
            case "getJDBCMinorVersion" -> 3;
            case "getIdentifierQuoteString" -> "\"";
            case "getSearchStringEscape" -> "\\";
            case "getCatalogTerm" -> "database";
            case "getSchemaTerm" -> "schema";
            case "getCatalogSeparator" -> ".";
            case "getSQLKeywords" -> "EXPLAIN,GLOB,INDEX,ISNULL,LIMIT,MATERIALIZED,NOTNULL,OFFSET";
            case "getSQLStateType" -> DatabaseMetaData.sqlStateSQL;
            case "getMaxStatementLength" -> Limits.SQL_BYTES;
            case "getMaxTableNameLength" -> Limits.STREAM_NAME_BYTES;
            case "getRowIdLifetime" -> RowIdLifetime.ROWID_UNSUPPORTED;
            case "getDefaultTransactionIsolation" -> Connection.TRANSACTION_READ_COMMITTED;
            case "supportsTransactionIsolationLevel" ->
                    JdbcConnection.ISOLATION_LEVELS.contains(arguments[0]);
            case "getResultSetHoldability" -> ResultSet.HOLD_CURSORS_OVER_COMMIT;
            case "supportsResultSetHoldability" ->
                    arguments[0].equals(ResultSet.HOLD_CURSORS_OVER_COMMIT);
            case "supportsResultSetType" -> arguments[0].equals(ResultSet.TYPE_FORWARD_ONLY);
            // JDBC reports a missing feature or an unknown limit as an empty value.
            default ->
                    switch (method.getReturnType().getSimpleName()) {
                        case "boolean" -> CAPABILITIES.contains(method.getName());
                        case "int" -> 0;
                        case "String" -> "";
                        case "ResultSet" -> JdbcListings.of(method.getName(), Stream.empty());
                        default -> super.fallback(method, arguments);
                    };
        };
    }
}

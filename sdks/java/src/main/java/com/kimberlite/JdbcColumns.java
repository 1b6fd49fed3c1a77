package com.kimberlite;

import java.lang.reflect.Method;
import java.sql.ResultSetMetaData;
import java.sql.Types;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The columns of a result. */
final class JdbcColumns extends JdbcObject<ResultSetMetaData> {
    /**
     * Fits any number or time. Tools pad values to this width, so it cannot be the true maximum.
     */
    private static final int DISPLAY_SIZE = 40;

    private static final Pattern DECIMAL = Pattern.compile("(?i)decimal\\((\\d\\d?),(\\d\\d?)\\)");

    record Entry(String name, JdbcType type, int precision, int scale) {
        Entry(String name, JdbcType type) {
            this(name, type, type.precision, type.scale());
        }

        /** A column with a declared type, or one from DESCRIBE. */
        static Entry of(String name, String type) {
            Matcher size = DECIMAL.matcher(String.valueOf(type));
            if (!size.matches()) {
                return new Entry(name, JdbcType.named(type));
            }
            int precision = Integer.parseInt(size.group(1));
            return new Entry(name, JdbcType.DECIMAL, precision, Integer.parseInt(size.group(2)));
        }
    }

    private final List<Entry> columns;

    JdbcColumns(List<Entry> columns) {
        super(ResultSetMetaData.class);
        this.columns = columns;
    }

    public int getColumnCount() {
        return columns.size();
    }

    @Override
    Object fallback(Method method, Object[] arguments) throws Throwable {
        Entry column = columns.get(JdbcErrors.index("column", (int) arguments[0], columns.size()));
        JdbcType type = column.type();
        return switch (method.getName()) {
            case "getColumnName", "getColumnLabel" -> column.name();
            case "getColumnType" -> type.code;
            case "getColumnTypeName" -> type.name();
            case "getColumnClassName" -> type.javaClass.getName();
            case "getPrecision" -> column.precision();
            case "getScale" -> column.scale();
            case "getColumnDisplaySize" -> DISPLAY_SIZE;
            case "isSigned" -> type.isNumeric();
            case "isCaseSensitive" -> type.code == Types.VARCHAR;
            case "isNullable" -> ResultSetMetaData.columnNullableUnknown;
            case "getCatalogName", "getSchemaName", "getTableName" -> "";
            case "isSearchable", "isReadOnly" -> true;
            case "isAutoIncrement", "isCurrency", "isWritable", "isDefinitelyWritable" -> false;
            default -> super.fallback(method, arguments);
        };
    }
}

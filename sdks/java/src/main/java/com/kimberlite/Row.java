package com.kimberlite;

import java.math.BigDecimal;
import java.time.Instant;
import java.util.AbstractMap;
import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/**
 * One row of a result.
 *
 * <p>Access columns by name or by index, starting at 0. If a getter's type does not match the
 * column's value, it throws an {@link InvalidArgumentException} that names both. Only exact
 * conversions are supported: integers to floating-point numbers, 0 and 1 to booleans, and text to
 * its UTF-8. A decimal can also be read as its digits, as the nearest double, or as a long if it is
 * whole, and {@link #getBigDecimal} also reads the string in which an event stores a decimal.
 *
 * <p>A row is also an unmodifiable map of its values by column name, so that Jackson, Gson and
 * templates can use it directly.
 */
public final class Row extends AbstractMap<String, Object> {
    private final Cells cells;
    private final int index;

    Row(Cells cells, int index) {
        this.cells = cells;
        this.index = index;
    }

    /**
     * A value as an object: a Long, Double, BigDecimal, Boolean, String, {@code byte[]} or null.
     *
     * @param column the column's index
     * @return the value
     */
    public Object get(int column) {
        return cells.value(index, column);
    }

    /**
     * A value as an object: a Long, Double, BigDecimal, Boolean, String, {@code byte[]} or null.
     *
     * @param column the column's name
     * @return the value
     */
    public Object get(String column) {
        return get(cells.column(column));
    }

    /** As in any map, this returns null if there is no such column. */
    @Override
    public Object get(Object column) {
        return column instanceof String name && cells.has(name) ? get(name) : null;
    }

    @Override
    public boolean containsKey(Object column) {
        return column instanceof String name && cells.has(name);
    }

    /**
     * The values by column name; the names must be unique.
     *
     * @return the entries in the order of the columns
     */
    @Override
    public Set<Map.Entry<String, Object>> entrySet() {
        columns().forEach(column -> cells.column(column.name()));
        return Collections.unmodifiableMap(toMap()).entrySet();
    }

    /** The number of columns. */
    @Override
    public int size() {
        return columns().size();
    }

    /**
     * Whether a column's value is NULL.
     *
     * @param column the column's index
     * @return whether it is null
     */
    public boolean isNull(int column) {
        return cells.isNull(index, column);
    }

    /**
     * Whether a column's value is NULL.
     *
     * @param column the column's name
     * @return whether it is null
     */
    public boolean isNull(String column) {
        return isNull(cells.column(column));
    }

    /**
     * An integer.
     *
     * @param column the column's index
     * @return the integer
     */
    public long getLong(int column) {
        return cells.integer(index, column);
    }

    /**
     * An integer.
     *
     * @param column the column's name
     * @return the integer
     */
    public long getLong(String column) {
        return getLong(cells.column(column));
    }

    /**
     * A number.
     *
     * @param column the column's index
     * @return the number
     */
    public double getDouble(int column) {
        return cells.number(index, column);
    }

    /**
     * A number.
     *
     * @param column the column's name
     * @return the number
     */
    public double getDouble(String column) {
        return getDouble(cells.column(column));
    }

    /**
     * A number with its exact digits.
     *
     * @param column the column's index
     * @return the number; null for NULL
     */
    public BigDecimal getBigDecimal(int column) {
        return cells.decimal(index, column);
    }

    /**
     * A number with its exact digits.
     *
     * @param column the column's name
     * @return the number; null for NULL
     */
    public BigDecimal getBigDecimal(String column) {
        return getBigDecimal(cells.column(column));
    }

    /**
     * A boolean.
     *
     * @param column the column's index
     * @return the boolean
     */
    public boolean getBoolean(int column) {
        return cells.truth(index, column);
    }

    /**
     * A boolean.
     *
     * @param column the column's name
     * @return the boolean
     */
    public boolean getBoolean(String column) {
        return getBoolean(cells.column(column));
    }

    /**
     * Text.
     *
     * @param column the column's index
     * @return the text; null for NULL
     */
    public String getString(int column) {
        return cells.text(index, column);
    }

    /**
     * Text.
     *
     * @param column the column's name
     * @return the text; null for NULL
     */
    public String getString(String column) {
        return getString(cells.column(column));
    }

    /**
     * Bytes, or the UTF-8 of text.
     *
     * @param column the column's index
     * @return the size; null for NULL
     */
    public byte[] getBytes(int column) {
        return cells.bytes(index, column);
    }

    /**
     * Bytes, or the UTF-8 of text.
     *
     * @param column the column's name
     * @return the size; null for NULL
     */
    public byte[] getBytes(String column) {
        return getBytes(cells.column(column));
    }

    /**
     * A time, read from ISO 8601 text, in UTC if it has no zone, or from an integer in the unit
     * with which the column's name ends, {@code _ns}, {@code _us} or {@code _ms}, or else in
     * seconds.
     *
     * @param column the column's index
     * @return the time; null for NULL
     */
    public Instant getInstant(int column) {
        return cells.time(index, column);
    }

    /**
     * A time, converted like {@link #getInstant(int)}.
     *
     * @param column the column's name
     * @return the time; null for NULL
     */
    public Instant getInstant(String column) {
        return getInstant(cells.column(column));
    }

    /**
     * The columns of the result.
     *
     * @return the columns in order
     */
    public List<Column> columns() {
        return cells.columns();
    }

    /**
     * The values by column name; if several columns share a name, that of the first one.
     *
     * @return a new map in the order of the columns
     */
    public Map<String, Object> toMap() {
        Map<String, Object> map = new LinkedHashMap<>();
        for (int i = 0; i < cells.columns().size(); i++) {
            map.putIfAbsent(cells.columns().get(i).name(), get(i));
        }
        return map;
    }

    private Object[] all() {
        Object[] values = new Object[cells.columns().size()];
        Arrays.setAll(values, this::get);
        return values;
    }

    /** Whether the other row has the same columns and values, or the other map the same entries. */
    @Override
    public boolean equals(Object other) {
        return other instanceof Row row
                ? cells.columns().equals(row.cells.columns()) && Arrays.deepEquals(all(), row.all())
                : other instanceof Map<?, ?> && toMap().equals(other);
    }

    /** The hash code of a map with these entries, in which arrays are compared by content. */
    @Override
    public int hashCode() {
        int hash = 0;
        for (Map.Entry<String, Object> entry : toMap().entrySet()) {
            Object value = entry.getValue();
            hash +=
                    entry.getKey().hashCode()
                            ^ (value instanceof byte[] bytes
                                    ? Arrays.hashCode(bytes)
                                    : Objects.hashCode(value));
        }
        return hash;
    }

    /** Leaves out the values, because the text may end up in a log. */
    @Override
    public String toString() {
        return "Row" + cells.columns().stream().map(Column::name).toList();
    }
}

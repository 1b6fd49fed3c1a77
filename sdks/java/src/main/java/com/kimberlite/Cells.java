package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.math.BigDecimal;
import java.time.DateTimeException;
import java.time.Instant;
import java.time.LocalDate;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicReferenceArray;
import java.util.function.Function;

/** Every cell of a result, copied from the library at once and converted on access. */
final class Cells {
    private static final int NUMBERS = 4;
    private static final int TWICE = -1;

    private final int rows;
    private final List<Column> columns;

    /** The index of each column name; {@link #TWICE} for one that several columns share. */
    private final Map<String, Integer> indexes = new HashMap<>();

    private final long position;
    private final byte[] types;
    private final long[] values;
    private final byte[] heap;

    /** For each column that was read as times, every row's seconds and nanoseconds. */
    private final AtomicReferenceArray<long[]> times;

    Cells(long result) {
        long[] numbers = new long[NUMBERS];
        Failure.check(Native.result(result, numbers));
        rows = Math.toIntExact(numbers[0]);
        Column[] all = new Column[Math.toIntExact(numbers[1])];
        for (int i = 0; i < all.length; i++) {
            String name = Text.of(Native.resultColumn(result, i, 0));
            all[i] = new Column(name, Text.of(Native.resultColumn(result, i, 1)));
            indexes.merge(name, i, (first, second) -> TWICE);
        }
        columns = List.of(all);
        times = new AtomicReferenceArray<>(all.length);
        position = numbers[3];
        types = new byte[Math.multiplyExact(rows, all.length)];
        values = new long[types.length];
        heap = new byte[Math.toIntExact(numbers[2])];
        Failure.check(Native.resultCells(result, types, values, heap));
    }

    int rows() {
        return rows;
    }

    List<Column> columns() {
        return columns;
    }

    long position() {
        return position;
    }

    /** The index of a column. */
    int column(String name) {
        Integer index = indexes.get(name);
        if (index == null) {
            throw new InvalidArgumentException(
                    "there is no column " + name + "; the columns are " + names());
        } else if (index == TWICE) {
            throw twice(name);
        }
        return index;
    }

    boolean has(String name) {
        return indexes.containsKey(name);
    }

    static InvalidArgumentException twice(String name) {
        return new InvalidArgumentException(
                "several columns are called "
                        + name
                        + "; give each its own name with AS, or use an index");
    }

    private String names() {
        return String.join(", ", columns.stream().map(Column::name).toList());
    }

    private int cell(int row, int column) {
        if (column < 0 || column >= columns.size()) {
            throw new InvalidArgumentException(
                    "there is no column " + column + "; the result has " + columns.size());
        }
        return row * columns.size() + column;
    }

    /** Whether a cell has the digits of a decimal. */
    private boolean isDecimal(int cell) {
        return types[cell] == Abi.PARAM_STRING
                && columns.get(cell % columns.size()).declaredType().startsWith("DECIMAL(");
    }

    InvalidArgumentException unfit(int row, int column, String wanted) {
        return unfit(cell(row, column), wanted);
    }

    private InvalidArgumentException unfit(int cell, String wanted) {
        String type =
                switch (types[cell]) {
                    case Abi.PARAM_NULL -> "NULL";
                    case Abi.PARAM_INT64 -> "an integer";
                    case Abi.PARAM_FLOAT64 -> "a floating-point number";
                    case Abi.PARAM_BOOL -> "a boolean";
                    case Abi.PARAM_STRING -> isDecimal(cell) ? "a decimal" : "text";
                    default -> "bytes";
                };
        String name = columns.get(cell % columns.size()).name();
        String hint =
                type.equals("bytes") && wanted.equals("text")
                        ? "; CAST it AS TEXT in the query"
                        : "";
        return new InvalidArgumentException(
                "the column " + name + " holds " + type + ", not " + wanted + hint);
    }

    boolean isNull(int row, int column) {
        return types[cell(row, column)] == Abi.PARAM_NULL;
    }

    long integer(int row, int column) {
        int cell = cell(row, column);
        if (isDecimal(cell)) {
            try {
                return decimal(row, column).longValueExact();
            } catch (ArithmeticException e) {
                throw unfit(cell, "an integer that fits into a long");
            }
        }
        return switch (types[cell]) {
            case Abi.PARAM_INT64, Abi.PARAM_BOOL -> values[cell];
            default -> throw unfit(cell, "an integer");
        };
    }

    double number(int row, int column) {
        int cell = cell(row, column);
        return switch (types[cell]) {
            case Abi.PARAM_FLOAT64 -> Double.longBitsToDouble(values[cell]);
            case Abi.PARAM_INT64 -> values[cell];
            default -> {
                if (!isDecimal(cell)) {
                    throw unfit(cell, "a number");
                }
                yield Double.parseDouble(text(row, column));
            }
        };
    }

    boolean truth(int row, int column) {
        int cell = cell(row, column);
        boolean fits =
                switch (types[cell]) {
                    case Abi.PARAM_BOOL, Abi.PARAM_INT64 -> values[cell] == 0 || values[cell] == 1;
                    default -> false;
                };
        if (!fits) {
            throw unfit(cell, "a boolean");
        }
        return values[cell] == 1;
    }

    /** Text; null for NULL. */
    String text(int row, int column) {
        int cell = cell(row, column);
        return switch (types[cell]) {
            case Abi.PARAM_STRING -> new String(heap, start(cell), length(cell), UTF_8);
            case Abi.PARAM_NULL -> null;
            default -> throw unfit(cell, "text");
        };
    }

    /** Bytes, or the UTF-8 of text; null for NULL. */
    byte[] bytes(int row, int column) {
        int cell = cell(row, column);
        return switch (types[cell]) {
            case Abi.PARAM_STRING, Abi.PARAM_BYTES ->
                    Arrays.copyOfRange(heap, start(cell), start(cell) + length(cell));
            case Abi.PARAM_NULL -> null;
            default -> throw unfit(cell, "bytes");
        };
    }

    /** A time, from ISO 8601 text or an integer that counts from 1970 on; null for NULL. */
    Instant time(int row, int column) {
        int cell = cell(row, column);
        long[] all = times.get(column);
        if (all == null) {
            all = convertTimes(column);
            times.set(column, all);
        }
        if (all[2 * row + 1] >= 0) {
            return Instant.ofEpochSecond(all[2 * row], all[2 * row + 1]);
        }
        String name = columns.get(column).name();
        return switch (types[cell]) {
            case Abi.PARAM_NULL -> null;
            case Abi.PARAM_STRING -> throw unfit(cell, "a time such as 2026-01-02T03:04:05Z");
            case Abi.PARAM_INT64 ->
                    throw new InvalidArgumentException(
                            String.format(
                                    "the column %s holds an integer that is not a time in seconds;"
                                            + " name its unit with AS: %s_ms, %s_us or %s_ns",
                                    name, name, name, name));
            default -> throw unfit(cell, "a time");
        };
    }

    /** Passes only this column to the library, because JNI copies the arrays. */
    private long[] convertTimes(int column) {
        byte[] kinds = new byte[rows];
        long[] all = new long[Math.multiplyExact(2, rows)];
        boolean hasText = false;
        for (int row = 0; row < rows; row++) {
            int cell = row * columns.size() + column;
            kinds[row] = types[cell];
            all[row] = values[cell];
            hasText |= types[cell] == Abi.PARAM_STRING;
        }
        byte[] name = columns.get(column).name().getBytes(UTF_8);
        Failure.check(Native.cellsToTimes(kinds, heap, hasText ? heap.length : 0, name, all));
        return all;
    }

    /** A date, such as 2026-01-02; null for NULL. */
    LocalDate date(int row, int column) {
        return parsed(row, column, LocalDate::parse, "a date such as 2026-01-02");
    }

    UUID uuid(int row, int column) {
        return parsed(row, column, Text::uuid, "a UUID");
    }

    /** A value parsed from text; null for NULL. */
    <T> T parsed(int row, int column, Function<String, T> parser, String wanted) {
        int cell = cell(row, column);
        if (types[cell] == Abi.PARAM_NULL) {
            return null;
        } else if (types[cell] != Abi.PARAM_STRING) {
            throw unfit(cell, wanted);
        }
        try {
            return parser.apply(text(row, column));
        } catch (DateTimeException | IllegalArgumentException e) {
            throw unfit(cell, wanted);
        }
    }

    /** A number with its exact digits; null for NULL. */
    BigDecimal decimal(int row, int column) {
        int cell = cell(row, column);
        return switch (types[cell]) {
            case Abi.PARAM_NULL -> null;
            // Events store a decimal as a string.
            case Abi.PARAM_STRING -> parsed(row, column, BigDecimal::new, "a number");
            case Abi.PARAM_INT64 -> BigDecimal.valueOf(values[cell]);
            default -> {
                double number = number(row, column);
                if (!Double.isFinite(number)) {
                    throw unfit(cell, "a finite number");
                }
                yield BigDecimal.valueOf(number);
            }
        };
    }

    Object value(int row, int column) {
        int cell = cell(row, column);
        return switch (types[cell]) {
            case Abi.PARAM_NULL -> null;
            case Abi.PARAM_INT64 -> values[cell];
            case Abi.PARAM_FLOAT64 -> Double.longBitsToDouble(values[cell]);
            case Abi.PARAM_BOOL -> values[cell] != 0;
            case Abi.PARAM_STRING -> isDecimal(cell) ? decimal(row, column) : text(row, column);
            default -> bytes(row, column);
        };
    }

    private int start(int cell) {
        return (int) (values[cell] >>> Abi.CELL_OFFSET_SHIFT);
    }

    private int length(int cell) {
        return (int) values[cell];
    }
}

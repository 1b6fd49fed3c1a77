package com.kimberlite;

import java.lang.reflect.Constructor;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.RecordComponent;
import java.math.BigDecimal;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.UUID;
import java.util.function.Function;

/** Creates the object for a row. */
@FunctionalInterface
interface RowMaker<T> {
    T make(Cells cells, int row);

    /** Converts a column's value to a component of a record. */
    @FunctionalInterface
    interface Getter {
        Object get(Cells cells, int row, int column);
    }

    /**
     * Creates records whose components are named like columns; {@code createdAt} also matches
     * {@code created_at}. Columns without a component are ignored.
     */
    static <R extends Record> RowMaker<R> of(Class<R> type, List<Column> columns) {
        RecordComponent[] components = type.getRecordComponents();
        if (components == null) {
            throw new InvalidArgumentException(
                    "Record itself is not a row type; pass a record's class");
        }
        List<String> fields = Arrays.stream(components).map(RecordComponent::getName).toList();
        int[] indexes = new int[components.length];
        Getter[] getters = new Getter[components.length];
        for (int i = 0; i < components.length; i++) {
            indexes[i] = index(fields.get(i), fields, columns, type);
            getters[i] = getter(components[i], type);
        }
        Constructor<R> constructor = constructor(type, components);
        return (cells, row) -> {
            Object[] values = new Object[indexes.length];
            for (int i = 0; i < values.length; i++) {
                try {
                    values[i] = getters[i].get(cells, row, indexes[i]);
                } catch (InvalidArgumentException e) {
                    throw new InvalidArgumentException(
                            type.getSimpleName() + "." + fields.get(i) + ": " + e.detail());
                }
            }
            return make(constructor, values);
        };
    }

    private static String plain(String name) {
        return name.replace("_", "").replace("-", "").toLowerCase(Locale.ROOT);
    }

    private static int index(
            String name, List<String> fields, List<Column> columns, Class<?> type) {
        List<String> names = columns.stream().map(Column::name).toList();
        int index = names.indexOf(name);
        int last = names.lastIndexOf(name);
        if (index < 0) {
            // A column that is named exactly like a component belongs only to that component.
            List<String> plain =
                    names.stream().map(n -> fields.contains(n) ? null : plain(n)).toList();
            index = plain.indexOf(plain(name));
            last = plain.lastIndexOf(plain(name));
            if (fields.stream()
                            .filter(f -> !names.contains(f) && plain(f).equals(plain(name)))
                            .count()
                    > 1) {
                index = last = -1;
            }
        }
        if (index != last) {
            throw new InvalidArgumentException(
                    type.getSimpleName()
                            + "."
                            + name
                            + ": "
                            + Cells.twice(names.get(index)).detail());
        } else if (index >= 0) {
            return index;
        }
        throw new InvalidArgumentException(
                String.format(
                        "the record %s has a component %s, but there is no such column among %s;"
                                + " rename one with AS",
                        type.getSimpleName(), name, names));
    }

    private static int narrow(Cells cells, int row, int column) {
        long value = cells.integer(row, column);
        if (value == (int) value) {
            return (int) value;
        }
        throw new InvalidArgumentException(
                String.format(
                        "the column %s holds an integer that does not fit into an int; use long",
                        cells.columns().get(column).name()));
    }

    private static double exactDouble(Cells cells, int row, int column) {
        double value = cells.number(row, column);
        if (Math.abs(value) >= 0x1p53
                && cells.value(row, column) instanceof Long integer
                && new BigDecimal(value).compareTo(BigDecimal.valueOf(integer)) != 0) {
            throw new InvalidArgumentException(
                    String.format(
                            "the column %s holds an integer that a double would round; use long",
                            cells.columns().get(column).name()));
        }
        return value;
    }

    private static Getter getter(RecordComponent component, Class<?> record) {
        Class<?> type = component.getType();
        if (type == long.class) {
            return Cells::integer;
        } else if (type == int.class) {
            return RowMaker::narrow;
        } else if (type == double.class) {
            return RowMaker::exactDouble;
        } else if (type == boolean.class) {
            return Cells::truth;
        } else if (type == Long.class) {
            return orNull(Cells::integer);
        } else if (type == Integer.class) {
            return orNull(RowMaker::narrow);
        } else if (type == Double.class) {
            return orNull(RowMaker::exactDouble);
        } else if (type == Boolean.class) {
            return orNull(Cells::truth);
        } else if (type == String.class) {
            return Cells::text;
        } else if (type == byte[].class) {
            return Cells::bytes;
        } else if (type == Instant.class) {
            return Cells::time;
        } else if (type == LocalDate.class) {
            return Cells::date;
        } else if (type == OffsetDateTime.class) {
            return orNull(RowMaker::offsetTime);
        } else if (type == LocalTime.class) {
            return parsed(LocalTime::parse, "a LocalTime such as 08:30:00");
        } else if (type == Duration.class) {
            return parsed(Times::duration, "a Duration such as PT1H30M");
        } else if (type == BigDecimal.class) {
            return Cells::decimal;
        } else if (type == UUID.class) {
            return Cells::uuid;
        } else if (type.isEnum()) {
            return orNull(choice(type));
        } else if (type == Object.class) {
            return Cells::value;
        }
        throw new InvalidArgumentException(
                String.format(
                        "the component %s of %s is a %s; use long, int, double, boolean, their"
                                + " classes, String, byte[], Instant, OffsetDateTime, LocalDate,"
                                + " LocalTime, Duration, BigDecimal, UUID,"
                                + " an enum or Object",
                        component.getName(), record.getSimpleName(), type.getSimpleName()));
    }

    /** Converts an enum's name or stored value to its constant. */
    private static Getter choice(Class<?> type) {
        EnumValues values = EnumValues.of(type);
        return (cells, row, column) -> {
            Object constant = values.constant(cells.value(row, column));
            if (constant == null) {
                throw cells.unfit(row, column, "one of " + type.getSimpleName());
            }
            return constant;
        };
    }

    /** Keeps the offset of a time in text. Other times are in UTC. */
    private static OffsetDateTime offsetTime(Cells cells, int row, int column) {
        Instant time = cells.time(row, column);
        try {
            if (cells.value(row, column) instanceof String text) {
                return OffsetDateTime.parse(text);
            }
        } catch (DateTimeException e) {
            // SQL has more notations, such as a space before the hour.
        }
        return time.atOffset(ZoneOffset.UTC);
    }

    private static Getter parsed(Function<String, ?> parser, String wanted) {
        return (cells, row, column) -> cells.parsed(row, column, parser, wanted);
    }

    private static Getter orNull(Getter getter) {
        return (cells, row, column) ->
                cells.isNull(row, column) ? null : getter.get(cells, row, column);
    }

    static <R> Constructor<R> constructor(Class<R> type, RecordComponent[] components) {
        try {
            Class<?>[] types =
                    Arrays.stream(components)
                            .map(RecordComponent::getType)
                            .toArray(Class<?>[]::new);
            Constructor<R> constructor = type.getDeclaredConstructor(types);
            // The record may be private to the calling class.
            constructor.setAccessible(true);
            return constructor;
        } catch (ReflectiveOperationException | RuntimeException e) {
            throw new InvalidArgumentException(
                    String.format(
                            "the record %s cannot be created (%s); open its package to"
                                    + " com.kimberlite.client",
                            type.getName(), e.getMessage()));
        }
    }

    private static <R> R make(Constructor<R> constructor, Object[] values) {
        try {
            return constructor.newInstance(values);
        } catch (InvocationTargetException e) {
            // An exception from the record's constructor is passed on unchanged.
            if (e.getCause() instanceof RuntimeException refusal) {
                throw refusal;
            }
            throw new IllegalStateException(e.getCause());
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }
}

package com.kimberlite;

import java.io.ByteArrayOutputStream;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.MathContext;
import java.math.RoundingMode;
import java.nio.ByteBuffer;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;

/** A statement's parameters, packed like the cells of a result. */
final class Params {
    private static final int LAST_YEAR = 9999;

    /**
     * An integer with this many digits or more does not fit into 64 bits, and a larger one would
     * need memory to compare.
     */
    private static final int DIGITS = 20;

    /** The type of each parameter. */
    final byte[] types;

    /** The number of each parameter, or the position of its bytes in the heap. */
    final long[] values;

    /** Text and bytes. */
    private final ByteArrayOutputStream heap = new ByteArrayOutputStream(0);

    /** The name of the value that is being packed; null if the values are positional. */
    private String name;

    /** The number of labels so far, which the positions in errors do not count. */
    private int labels;

    private record Name(String text) {}

    /** Another string that equals the value before it. */
    private record Label(String text) {}

    private Params(int count) {
        types = new byte[count];
        values = new long[count];
    }

    static Params of(List<?> params) {
        List<Object> entries = new ArrayList<>(params.size());
        params.forEach(param -> addWithLabels(entries, param));
        Params packed = new Params(entries.size());
        for (int i = 0; i < entries.size(); i++) {
            packed.set(i, entries.get(i));
        }
        return packed;
    }

    /** Adds a value, and labels if the formats store it in several ways. */
    private static void addWithLabels(List<Object> entries, Object param) {
        if (param instanceof Optional<?> value) {
            addWithLabels(entries, value.orElse(null));
        } else if (param instanceof Enum<?> choice) {
            List<Object> stored = EnumValues.of(choice.getDeclaringClass()).stored(choice);
            entries.add(stored.get(0));
            stored.stream().skip(1).forEach(name -> entries.add(new Label((String) name)));
        } else {
            entries.add(param);
        }
    }

    /** Returns the list for {@link #of} in which each value follows its name. */
    static List<Object> named(Map<String, ?> params) {
        List<Object> entries = new ArrayList<>();
        for (Map.Entry<String, ?> entry : params.entrySet()) {
            entries.add(new Name(entry.getKey()));
            entries.add(entry.getValue());
        }
        return entries;
    }

    /** How errors refer to the value that is being packed. */
    private String label(int i) {
        return name == null ? "params[" + (i - labels) + "]" : "params[" + name + "]";
    }

    byte[] heap() {
        return heap.toByteArray();
    }

    private void set(int i, Object param) {
        if (param == null) {
            types[i] = Abi.PARAM_NULL;
        } else if (param instanceof Long
                || param instanceof Integer
                || param instanceof Short
                || param instanceof Byte) {
            types[i] = Abi.PARAM_INT64;
            values[i] = ((Number) param).longValue();
        } else if (param instanceof String text) {
            types[i] = Abi.PARAM_TEXT;
            values[i] = add(Text.utf8(text, label(i)));
        } else if (param instanceof Double number) {
            types[i] = Abi.PARAM_FLOAT64;
            values[i] = Double.doubleToRawLongBits(number);
        } else if (param instanceof Boolean truth) {
            types[i] = Abi.PARAM_BOOL;
            values[i] = truth ? 1 : 0;
        } else if (param instanceof byte[] bytes) {
            types[i] = Abi.PARAM_BYTES;
            values[i] = add(bytes);
        } else if (param instanceof Duration duration) {
            types[i] = Abi.PARAM_DURATION;
            values[i] = add(Text.utf8(duration.toString(), label(i)));
        } else if (param instanceof LocalTime time) {
            types[i] = Abi.PARAM_TIME_OF_DAY;
            values[i] = add(Text.utf8(DateTimeFormatter.ISO_LOCAL_TIME.format(time), label(i)));
        } else if (param instanceof Name next) {
            name = next.text();
            types[i] = Abi.PARAM_NAME;
            values[i] = add(Text.utf8(name, "a key of params"));
        } else if (param instanceof Label next) {
            labels++;
            types[i] = Abi.PARAM_LABEL;
            values[i] = add(Text.utf8(next.text(), label(i)));
        } else {
            set(i, plain(label(i), param));
        }
    }

    private long add(byte[] bytes) {
        long offset = heap.size();
        heap.writeBytes(bytes);
        return offset << Abi.CELL_OFFSET_SHIFT | bytes.length;
    }

    /** Converts a value of any other type to one that SQL has. */
    private static Object plain(String label, Object param) {
        if (param instanceof Instant time) {
            return iso(label, time);
        } else if (param instanceof OffsetDateTime time) {
            return iso(label, time.toInstant());
        } else if (param instanceof ZonedDateTime time) {
            return iso(label, time.toInstant());
        } else if (param instanceof LocalDate date) {
            return date.toString();
        } else if (param instanceof Float) {
            // Widening 36.6f yields 36.599998, which does not equal the 36.6 in an event.
            return Double.valueOf(param.toString());
        } else if (param instanceof Date date) {
            return old(label, date);
        } else if (param instanceof BigDecimal number) {
            return number(label, number);
        } else if (param instanceof BigInteger number) {
            // SQL has no such integer; a query finds it in JSON by its text.
            return number.bitLength() < Long.SIZE ? (Object) number.longValue() : number.toString();
        } else if (param instanceof UUID id) {
            return id.toString();
        } else if (param instanceof StreamId stream) {
            return stream.value();
        } else if (param instanceof ByteBuffer buffer) {
            byte[] bytes = new byte[buffer.remaining()];
            buffer.duplicate().get(bytes);
            return bytes;
        }
        throw new InvalidArgumentException(
                String.format(
                        "%s is a %s; %s", label, param.getClass().getTypeName(), other(param)));
    }

    /** Supports java.util.Date, which many programs still use. */
    @SuppressWarnings("JavaUtilDate")
    private static String old(String label, Date date) {
        // java.sql.Date is a date, which its text contains; checking the name avoids a dependency
        // on its module.
        return date.getClass().getName().equals("java.sql.Date")
                ? date.toString()
                : iso(label, Instant.ofEpochMilli(date.getTime()));
    }

    /** Says what to use instead of a value that SQL has no type for. */
    private static String other(Object param) {
        if (param instanceof Iterable || param.getClass().isArray()) {
            return "a parameter is one value. For a list, write IN (SELECT value FROM json_each(?))"
                    + " and pass it as JSON text, such as \"[1, 2]\"";
        } else if (param instanceof LocalDateTime) {
            return "it has no time zone: add one with atZone(…), or use an Instant";
        }
        return "use null, a Boolean, an Integer, a Long, a Double, a BigDecimal, a String, a"
                + " byte[], an Instant, a LocalDate, a Duration, a UUID or an enum";
    }

    private static String iso(String label, Instant time) {
        try {
            int year = time.atOffset(ZoneOffset.UTC).getYear();
            if (year >= 0 && year <= LAST_YEAR) {
                return Times.iso(time);
            }
        } catch (DateTimeException e) {
            // This is refused like any other time that is out of range.
        }
        throw new InvalidArgumentException(
                String.format("%s is a time outside the years 0 to %d", label, LAST_YEAR));
    }

    /** Converts a decimal to the number that JSON and SQL write with the same digits. */
    private static Object number(String label, BigDecimal number) {
        BigDecimal plain = number.stripTrailingZeros();
        if (plain.scale() <= 0 && plain.precision() - plain.scale() < DIGITS) {
            BigInteger whole = plain.toBigIntegerExact();
            if (whole.bitLength() < Long.SIZE) {
                return whole.longValue();
            }
        }
        double nearest = plain.doubleValue();
        if (Double.isFinite(nearest)) {
            MathContext digits = new MathContext(plain.precision(), RoundingMode.HALF_EVEN);
            if (new BigDecimal(nearest).round(digits).compareTo(plain) == 0) {
                return nearest;
            }
        }
        throw new InvalidArgumentException(
                String.format(
                        "%s is a decimal with no exact SQL representation; round it to 15"
                                + " digits, or pass its text if the data holds text",
                        label));
    }
}

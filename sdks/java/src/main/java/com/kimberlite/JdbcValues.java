package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.time.ZoneOffset.UTC;

import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.io.Reader;
import java.io.StringReader;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.sql.Date;
import java.sql.Time;
import java.sql.Timestamp;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.time.temporal.ChronoField;
import java.util.Calendar;
import java.util.GregorianCalendar;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.TimeZone;
import java.util.UUID;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.regex.Pattern;

/** Converts cells to the classes that getters return. Integers are never rounded or truncated. */
final class JdbcValues {
    /**
     * A value other than NULL.
     *
     * @param parsedTime reads the value as a time by the library's rules
     * @param calendar the zone in which a Date or a Time is expressed; null for the JVM's
     */
    record Cell(Object value, JdbcType type, Supplier<Instant> parsedTime, Calendar calendar) {}

    /** A conversion, which throws an unchecked exception if the value does not fit. */
    record Conversion(Function<Cell, ?> function, Object ifNull) {}

    private static final Map<Class<?>, Conversion> CONVERSIONS = new HashMap<>();

    /** Smaller integers, such as 1985 or 20260131, are more likely dates than Unix times. */
    private static final long MIN_UNTYPED_TIME = 100_000_000;

    /** A clock, a Unix time, or a date without separators that a time of day follows. */
    private static final Pattern HAS_TIME_OF_DAY = Pattern.compile(":|\\d{8}[Tt\\s]*\\d|^0$");

    static {
        add(long.class, 0L, JdbcValues::integer);
        add(int.class, 0, cell -> Math.toIntExact(integer(cell)));
        add(short.class, (short) 0, cell -> decimal(cell).shortValueExact());
        add(byte.class, (byte) 0, cell -> decimal(cell).byteValueExact());
        add(double.class, 0.0, cell -> inRange(cell, number(cell).doubleValue()));
        add(float.class, 0f, cell -> (float) inRange(cell, number(cell).floatValue()));
        add(boolean.class, false, JdbcValues::bool);
        add(Object.class, JdbcValues::object);
        add(Number.class, JdbcValues::number);
        add(BigDecimal.class, JdbcValues::decimal);
        add(BigInteger.class, JdbcValues::bigInteger);
        add(String.class, JdbcValues::string);
        add(Reader.class, cell -> new StringReader(string(cell)));
        add(UUID.class, cell -> UUID.fromString(string(cell)));
        add(byte[].class, JdbcValues::bytes);
        add(InputStream.class, cell -> new ByteArrayInputStream(bytes(cell)));
        add(Instant.class, JdbcValues::instant);
        add(Timestamp.class, JdbcValues::timestamp);
        add(java.util.Date.class, JdbcValues::timestamp);
        add(OffsetDateTime.class, cell -> instant(cell).atOffset(UTC));
        add(ZonedDateTime.class, cell -> instant(cell).atZone(UTC));
        add(LocalDateTime.class, cell -> LocalDateTime.ofInstant(instant(cell), UTC));
        add(LocalDate.class, JdbcValues::date);
        add(LocalTime.class, JdbcValues::time);
        add(Date.class, JdbcValues::sqlDate);
        add(Time.class, JdbcValues::sqlTime);
    }

    private JdbcValues() {}

    private static <T> void add(Class<T> type, Function<Cell, T> function) {
        CONVERSIONS.put(type, new Conversion(function, null));
    }

    private static <T> void add(Class<T> primitive, T zero, Function<Cell, T> function) {
        CONVERSIONS.put(primitive, new Conversion(function, zero));
        CONVERSIONS.put(zero.getClass(), new Conversion(function, null));
    }

    /** Returns null if the class is not supported. */
    static Conversion to(Class<?> type) {
        return CONVERSIONS.get(type);
    }

    /** The optional last argument of the getters and setters of times. */
    static Calendar calendarIn(Object[] arguments) {
        return arguments[arguments.length - 1] instanceof Calendar calendar ? calendar : null;
    }

    private static Object object(Cell cell) {
        return switch (cell.type()) {
            case BOOLEAN -> bool(cell);
            case TIMESTAMP, TIMESTAMP_NS -> timestamp(cell);
            case DATE -> sqlDate(cell);
            default -> cell.value();
        };
    }

    private static Number number(Cell cell) {
        return cell.value() instanceof Number number ? number : decimal(cell);
    }

    private static double inRange(Cell cell, double result) {
        if (Double.isInfinite(result) && !cell.value().equals(result)) {
            throw new ArithmeticException();
        }
        return result;
    }

    /** A string cannot have an exponent, with which a few bytes could exhaust the heap. */
    private static BigInteger bigInteger(Cell cell) {
        return cell.value() instanceof Number
                ? decimal(cell).toBigIntegerExact()
                : new BigInteger(text(cell.value()));
    }

    private static long integer(Cell cell) {
        return cell.value() instanceof Long integer ? integer : decimal(cell).longValueExact();
    }

    private static BigDecimal decimal(Cell cell) {
        return new BigDecimal(text(cell.value()));
    }

    private static boolean bool(Cell cell) {
        return parseBoolean(text(cell.value()));
    }

    static boolean parseBoolean(String text) {
        return switch (text.toLowerCase(Locale.ROOT)) {
            case "1", "true" -> true;
            case "0", "false" -> false;
            default -> throw new IllegalArgumentException();
        };
    }

    private static String string(Cell cell) {
        return switch (cell.type()) {
            case BOOLEAN -> String.valueOf(bool(cell));
            case TIMESTAMP, TIMESTAMP_NS -> instant(cell).toString();
            default -> text(cell.value());
        };
    }

    static String text(Object value) {
        if (value instanceof BigDecimal exact) {
            return exact.toPlainString();
        } else if (value instanceof Double real
                && Math.abs(real) >= 1e-4
                && Math.abs(real) < 1e17) {
            // In this range, SQL writes no exponent.
            BigDecimal digits = BigDecimal.valueOf(real).stripTrailingZeros();
            return digits.setScale(Math.max(1, digits.scale())).toPlainString();
        }
        try {
            return value instanceof byte[] bytes
                    ? UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString()
                    : value.toString();
        } catch (CharacterCodingException e) {
            throw new IllegalArgumentException(e);
        }
    }

    private static byte[] bytes(Cell cell) {
        return cell.value() instanceof byte[] bytes ? bytes : string(cell).getBytes(UTF_8);
    }

    private static Instant instant(Cell cell) {
        if (cell.type().javaClass == Timestamp.class) {
            int scale = cell.type().scale();
            if (cell.value() instanceof Long count) {
                return scale == 0 ? Instant.ofEpochSecond(count) : Instant.EPOCH.plusNanos(count);
            } else if (cell.value() instanceof Double real) {
                BigDecimal[] seconds =
                        BigDecimal.valueOf(real)
                                .movePointLeft(scale)
                                .divideAndRemainder(BigDecimal.ONE);
                long nanos = seconds[1].movePointRight(9).longValue();
                return Instant.ofEpochSecond(seconds[0].longValueExact(), nanos);
            }
        } else if (cell.value() instanceof Long count && count > 0 && count < MIN_UNTYPED_TIME) {
            throw new IllegalArgumentException();
        }
        return cell.parsedTime().get();
    }

    /** A date becomes local midnight, because midnight in UTC can display as the day before. */
    private static Timestamp timestamp(Cell cell) {
        boolean isDate =
                cell.type().javaClass != Timestamp.class
                        && cell.value() instanceof String text
                        && !HAS_TIME_OF_DAY.matcher(text).find();
        return isDate
                ? new Timestamp(epochMs(date(cell).atStartOfDay(), zone(cell.calendar())))
                : Timestamp.from(instant(cell));
    }

    private static LocalDate date(Cell cell) {
        return LocalDate.ofInstant(instant(cell), UTC);
    }

    /** The fields that the cell's Timestamp displays, from which a Date and a Time take theirs. */
    private static Calendar fields(Cell cell) {
        Calendar local = new GregorianCalendar(zone(cell.calendar()));
        local.setTime(timestamp(cell));
        return local;
    }

    private static Date sqlDate(Cell cell) {
        Calendar local = fields(cell);
        local.set(Calendar.HOUR_OF_DAY, 0);
        local.set(Calendar.MINUTE, 0);
        local.set(Calendar.SECOND, 0);
        local.set(Calendar.MILLISECOND, 0);
        return new Date(local.getTimeInMillis());
    }

    private static Time sqlTime(Cell cell) {
        if (isTimeOfDay(cell)) {
            return new Time(epochMs(time(cell).atDate(LocalDate.EPOCH), zone(cell.calendar())));
        }
        Calendar local = fields(cell);
        local.set(Calendar.ERA, GregorianCalendar.AD);
        local.set(1970, Calendar.JANUARY, 1);
        return new Time(local.getTimeInMillis());
    }

    private static boolean isTimeOfDay(Cell cell) {
        return cell.value() instanceof String text && text.indexOf(':') == 2;
    }

    private static LocalTime time(Cell cell) {
        return isTimeOfDay(cell)
                ? LocalTime.parse((String) cell.value())
                : LocalTime.ofInstant(instant(cell), UTC);
    }

    static TimeZone zone(Calendar calendar) {
        return calendar == null ? TimeZone.getDefault() : calendar.getTimeZone();
    }

    /** Uses the calendar of java.sql; with that of java.time, old dates display as other days. */
    static long epochMs(LocalDateTime time, TimeZone zone) {
        Calendar local = new GregorianCalendar(zone);
        local.clear();
        local.set(
                time.getYear(),
                time.getMonthValue() - 1,
                time.getDayOfMonth(),
                time.getHour(),
                time.getMinute(),
                time.getSecond());
        return local.getTimeInMillis() + time.get(ChronoField.MILLI_OF_SECOND);
    }
}

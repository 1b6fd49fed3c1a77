package com.kimberlite;

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.sql.Date;
import java.sql.JDBCType;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.Time;
import java.sql.Timestamp;
import java.text.SimpleDateFormat;
import java.time.DateTimeException;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.temporal.TemporalAccessor;
import java.util.Calendar;
import java.util.Locale;
import java.util.TimeZone;

/** Converts JDBC's own parameter types, and leaves the rest to {@link Params}. */
@SuppressWarnings("JavaUtilDate")
final class JdbcParameters {
    private static final String DAY = "yyyy-MM-dd";
    private static final String TIME_OF_DAY = "HH:mm:ss";
    private static final long MS_PER_DAY = 86_400_000;

    /**
     * A parameter's value. A date or timestamp also has an offset, which decides the day that a
     * timestamp is on, and the instant at which a date starts.
     */
    record Parameter(Object value, ZoneOffset offset) {
        Parameter(Object value) {
            this(value, ZoneOffset.UTC);
        }
    }

    private JdbcParameters() {}

    /** A setter takes a number and a value, then optionally a calendar, or a type and a scale. */
    static Parameter of(Object[] arguments) throws SQLException {
        Object value = arguments[1];
        if (value == null
                || arguments.length < 3
                || arguments[2] == null
                || arguments[2] instanceof Calendar) {
            return untyped(value, JdbcValues.calendarIn(arguments));
        }
        try {
            JDBCType type =
                    arguments[2] instanceof Integer code
                            ? JDBCType.valueOf(code)
                            : (JDBCType) arguments[2];
            Object converted = convert(value, type);
            if (arguments.length > 3 && converted instanceof BigDecimal decimal) {
                return new Parameter(decimal.setScale((int) arguments[3], RoundingMode.HALF_UP));
            }
            return switch (type) {
                case DATE -> new Parameter(converted, dayOffset(converted, zoneOf(value, null)));
                case TIMESTAMP, TIMESTAMP_WITH_TIMEZONE, OTHER, JAVA_OBJECT ->
                        untyped(converted, null);
                default -> new Parameter(plain(converted, null));
            };
        } catch (ArithmeticException
                | ClassCastException
                | IllegalArgumentException
                | DateTimeException e) {
            // The cause is omitted because its message can quote the value.
            throw new SQLDataException(
                    "parameter "
                            + arguments[0]
                            + " cannot be converted to the SQL type "
                            + arguments[2],
                    "22018");
        }
    }

    private static Parameter untyped(Object value, Calendar calendar) {
        Object sent = plain(value, calendar);
        if (value instanceof Date || value instanceof LocalDate) {
            return new Parameter(sent, dayOffset(sent, zoneOf(value, calendar)));
        } else if (value instanceof Calendar time) {
            return new Parameter(sent, offsetAt(time.getTimeInMillis(), time.getTimeZone()));
        } else if (value instanceof java.util.Date time && !(value instanceof Time)) {
            return new Parameter(sent, offsetAt(time.getTime(), JdbcValues.zone(calendar)));
        } else if (value instanceof OffsetDateTime || value instanceof ZonedDateTime) {
            return new Parameter(sent, ZoneOffset.from((TemporalAccessor) value));
        }
        return new Parameter(sent);
    }

    /** The zone in which a value displays its day. */
    private static TimeZone zoneOf(Object value, Calendar calendar) {
        if (value instanceof OffsetDateTime || value instanceof ZonedDateTime) {
            return TimeZone.getTimeZone(ZoneId.from((TemporalAccessor) value));
        } else if (value instanceof Instant) {
            return TimeZone.getTimeZone(ZoneOffset.UTC);
        }
        return JdbcValues.zone(value instanceof Calendar own ? own : calendar);
    }

    /** The offset at the start of a day, or UTC for a value that only the database can read. */
    private static ZoneOffset dayOffset(Object day, TimeZone zone) {
        try {
            var midnight = LocalDate.parse(day.toString()).atStartOfDay();
            return offsetAt(JdbcValues.epochMs(midnight, zone), zone);
        } catch (DateTimeException e) {
            return ZoneOffset.UTC;
        }
    }

    /** If clocks skip midnight, the day's first instant is still midnight at the earlier offset. */
    private static ZoneOffset offsetAt(long epochMs, TimeZone zone) {
        int offsetMs = zone.getOffset(epochMs);
        int earlierMs = zone.getOffset(epochMs - 1);
        boolean skipsMidnight = earlierMs < offsetMs && (epochMs + earlierMs) % MS_PER_DAY == 0;
        return ZoneOffset.ofTotalSeconds((skipsMidnight ? earlierMs : offsetMs) / 1000);
    }

    private static Object convert(Object value, JDBCType type) {
        return switch (type) {
            case TINYINT, SMALLINT, INTEGER, BIGINT -> decimal(value).longValueExact();
            case REAL, FLOAT, DOUBLE ->
                    value instanceof Double || value instanceof Float
                            ? value
                            : decimal(value).doubleValue();
            case NUMERIC, DECIMAL -> decimal(value);
            case BIT, BOOLEAN -> JdbcValues.parseBoolean(value.toString());
            case CHAR, VARCHAR, LONGVARCHAR, NCHAR, NVARCHAR, LONGNVARCHAR -> text(value);
            case DATE -> part(value, DAY);
            case TIME -> value instanceof LocalTime ? value : part(value, TIME_OF_DAY);
            default -> value;
        };
    }

    private static BigDecimal decimal(Object value) {
        return value instanceof Boolean flag
                ? BigDecimal.valueOf(flag ? 1 : 0)
                : new BigDecimal(value.toString());
    }

    private static Object text(Object value) {
        if (value instanceof BigDecimal decimal) {
            return decimal.toPlainString();
        }
        return value instanceof Number || value instanceof Boolean || value instanceof byte[]
                ? JdbcValues.text(value)
                : value;
    }

    /** The day or time of day that a value displays, which for an Instant is that in UTC. */
    private static Object part(Object value, String pattern) {
        if (value instanceof Calendar calendar) {
            return format(calendar.getTime(), pattern, calendar);
        } else if (value instanceof java.util.Date date) {
            return format(date, pattern, null);
        } else if (value instanceof Instant instant) {
            return part(instant.atOffset(ZoneOffset.UTC), pattern);
        } else if (value instanceof TemporalAccessor time) {
            return pattern.equals(DAY) ? LocalDate.from(time) : LocalTime.from(time);
        }
        return value;
    }

    /** For old dates, java.time uses another calendar and other offsets than java.sql. */
    private static String format(java.util.Date date, String pattern, Calendar calendar) {
        SimpleDateFormat format = new SimpleDateFormat(pattern, Locale.ROOT);
        format.setTimeZone(JdbcValues.zone(calendar));
        return format.format(date);
    }

    private static Object plain(Object value, Calendar calendar) {
        if (value instanceof Timestamp time) {
            return time.toInstant();
        } else if (value instanceof Calendar time) {
            return time.getTime();
        } else if (value instanceof Date date) {
            return format(date, DAY, calendar);
        } else if (value instanceof Time time) {
            return format(time, TIME_OF_DAY, calendar);
        } else if (value instanceof LocalTime time) {
            // A string also works with a server that has no labels.
            return time.format(DateTimeFormatter.ISO_LOCAL_TIME);
        } else if (value instanceof Character) {
            return value.toString();
        }
        return value instanceof byte[] bytes ? bytes.clone() : value;
    }
}

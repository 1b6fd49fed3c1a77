package com.kimberlite;

import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Converts times for the library and SQL. */
final class Times {
    private static final long NANOS = 1_000_000_000L;
    private static final String WHOLE_MICROSECONDS = "000Z";

    private static final DateTimeFormatter UTC =
            DateTimeFormatter.ofPattern("uuuu-MM-dd'T'HH:mm:ss.SSSSSSSSS'Z'", Locale.ROOT);

    private Times() {}

    /** Compiles the patterns on first use, which most programs never reach. */
    private static final class Durations {
        static final Pattern WEEKS = Pattern.compile("(-?)P(\\d+)W");
        static final Pattern DOTNET =
                Pattern.compile(
                        "(-?)(?:(\\d+)\\.)?([01]\\d|2[0-3]):([0-5]\\d):([0-5]\\d(?:\\.\\d+)?)");
    }

    /** Parses ISO 8601 without years and months, or .NET's {@code [-][d.]hh:mm:ss[.f]}. */
    static Duration duration(String text) {
        Matcher clock = Durations.DOTNET.matcher(text);
        if (clock.matches()) {
            return Duration.parse(clock.replaceFirst("$1P0$2DT$3H$4M$5S"));
        }
        Matcher weeks = Durations.WEEKS.matcher(text);
        return weeks.matches()
                ? Duration.parse(weeks.replaceFirst("$1P$2D")).multipliedBy(7)
                : Duration.parse(text);
    }

    /** Formats a duration. Its toString puts a sign on each unit, which ISO 8601 does not allow. */
    static String iso(Duration duration) {
        return duration.isNegative() ? "-" + duration.negated() : duration.toString();
    }

    /** Converts a time in nanoseconds since the Unix epoch. */
    static Instant instant(long ns) {
        return Instant.ofEpochSecond(
                Long.divideUnsigned(ns, NANOS), Long.remainderUnsigned(ns, NANOS));
    }

    /**
     * Converts a time to an unsigned number; a time out of range becomes the nearest one in range.
     */
    static long ns(Instant instant) {
        long seconds = instant.getEpochSecond();
        if (seconds < 0) {
            return 0;
        }
        return seconds < Long.divideUnsigned(-1, NANOS) ? seconds * NANOS + instant.getNano() : -1;
    }

    /**
     * Formats a time so that SQL can compare it with the column timestamp: ISO 8601 in UTC, with as
     * many digits as in every SDK.
     */
    static String iso(Instant instant) {
        String text = UTC.format(instant.atOffset(ZoneOffset.UTC));
        return text.endsWith(WHOLE_MICROSECONDS)
                ? text.substring(0, text.length() - WHOLE_MICROSECONDS.length()) + "Z"
                : text;
    }
}

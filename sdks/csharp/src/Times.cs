using System;
using System.Globalization;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>Converts times, durations and counts for the library and back.</summary>
    internal static class Times
    {
        private const long NanosecondsPerTick = 100;
        private const long MicrosecondsPerSecond = 1_000_000;
        private const long TicksPerMicrosecond = 10;

        private static readonly long MostSeconds = DateTimeOffset.MaxValue.ToUnixTimeSeconds();

        /// <summary>Converts a time of the library, to the tenth of a microsecond that .NET
        /// supports.</summary>
        internal static DateTimeOffset Of(long timestampNs) =>
            DateTimeOffset.UnixEpoch.AddTicks((long)((ulong)timestampNs / NanosecondsPerTick));

        /// <summary>Converts the time of an event, which may lie before 1970.</summary>
        internal static DateTimeOffset? OfSigned(long? timeNs) =>
            timeNs is long ns
                ? DateTimeOffset.UnixEpoch.AddTicks(Floor(ns, NanosecondsPerTick))
                : (DateTimeOffset?)null;

        /// <summary>Converts the time of an event for the library; one out of range is
        /// refused.</summary>
        internal static long SignedNs(long utcTicks)
        {
            long ticks = utcTicks - DateTimeOffset.UnixEpoch.Ticks;
            return Math.Abs(ticks) <= long.MaxValue / NanosecondsPerTick
                ? ticks * NanosecondsPerTick
                : throw new InvalidArgumentException(
                    "time must lie between 1677-09-21T00:12:44Z and 2262-04-11T23:47:16Z");
        }

        /// <summary>Returns the last nanosecond of a time, which has a precision of a tenth of a
        /// microsecond, so that a query at an event's own time includes the event. A time out of
        /// range becomes the nearest one in range.</summary>
        internal static long LastNs(DateTimeOffset time)
        {
            long ticks = (time - DateTimeOffset.UnixEpoch).Ticks;
            return ticks < 0 ? 0
                : ticks >= long.MaxValue / NanosecondsPerTick ? long.MaxValue
                : (ticks * NanosecondsPerTick) + NanosecondsPerTick - 1;
        }

        /// <summary>Formats a time so that SQL can compare it with the column timestamp: ISO 8601
        /// in UTC, with as many digits as in every SDK.</summary>
        internal static string Iso(DateTimeOffset time)
        {
            string fraction = time.Ticks % TicksPerMicrosecond == 0 ? "ffffff" : "fffffff'00'";
            return time.UtcDateTime.ToString(
                $"yyyy-MM-dd'T'HH:mm:ss.{fraction}'Z'", CultureInfo.InvariantCulture);
        }

        /// <summary>Parses a time from text; without a zone it is in UTC, as in SQL. Returns null
        /// if it is not a time.</summary>
        internal static DateTimeOffset? Parsed(string text) =>
            text.Length >= "2026-01-02".Length && text[4] == '-' && DateTimeOffset.TryParse(
                text,
                CultureInfo.InvariantCulture,
                DateTimeStyles.AssumeUniversal,
                out DateTimeOffset time)
                ? time
                : (DateTimeOffset?)null;

        /// <summary>Converts an integer that counts from 1970 on to a time: in the unit with which
        /// the column's name ends, or else in seconds, like the column timestamp. Returns null if
        /// the unit is not certain.</summary>
        internal static DateTimeOffset? Counted(long number, string column)
        {
            bool Ends(string unit) => column.EndsWith(unit, StringComparison.OrdinalIgnoreCase);
            ulong size = number < 0 ? (ulong)-number : (ulong)number;
            return Ends("_ms") ? Seconds(number, 1_000)
                : Ends("_us") ? Seconds(number, MicrosecondsPerSecond)
                : Ends("_ns") || size >= Abi.TimeNsFrom
                    ? DateTimeOffset.UnixEpoch.AddTicks(Floor(number, NanosecondsPerTick))
                : size < Abi.TimeSecondsBelow ? Seconds(number, 1)
                : null;
        }

        private static long Floor(long number, long unit) =>
            (number / unit) - (number % unit < 0 ? 1 : 0);

        /// <summary>Converts a time in fractions of a second; returns null outside the years that
        /// .NET supports.</summary>
        private static DateTimeOffset? Seconds(long number, long perSecond)
        {
            long seconds = Floor(number, perSecond);
            return seconds < DateTimeOffset.MinValue.ToUnixTimeSeconds() || seconds > MostSeconds
                ? (DateTimeOffset?)null
                : DateTimeOffset.FromUnixTimeSeconds(seconds).AddTicks(
                    (number - (seconds * perSecond)) * (TimeSpan.TicksPerSecond / perSecond));
        }

        /// <summary>Converts a number for the library, which must not be negative.</summary>
        internal static ulong Count(long value, string name) =>
            value >= 0
                ? (ulong)value
                : throw new InvalidArgumentException($"{name} is {value}; it must be 0 or more");

        /// <summary>Returns whole milliseconds, rounded up, so that a short deadline does not
        /// become 0; <see cref="Timeout.InfiniteTimeSpan"/> means no limit.</summary>
        internal static ulong Ms(TimeSpan duration) =>
            duration == Timeout.InfiniteTimeSpan ? Abi.Forever
                : duration <= TimeSpan.Zero ? 0
                : ((ulong)duration.Ticks + TimeSpan.TicksPerMillisecond
                    - 1) / TimeSpan.TicksPerMillisecond;
    }
}

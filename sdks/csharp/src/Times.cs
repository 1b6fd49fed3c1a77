using System;
using System.Globalization;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>Converts times, durations and counts for the library and back.</summary>
    internal static class Times
    {
        private const long NanosecondsPerTick = 100;
        private const long TicksPerMicrosecond = 10;

        private static readonly long LeastSeconds = DateTimeOffset.MinValue.ToUnixTimeSeconds();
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

        private static long Floor(long number, long unit) =>
            (number / unit) - (number % unit < 0 ? 1 : 0);

        /// <summary>Converts a result of <c>kmb_cells_to_times</c>; returns null if it is not a
        /// time, or outside the years that .NET supports.</summary>
        internal static DateTimeOffset? OfCell(long seconds, long nanoseconds) =>
            nanoseconds < 0 || seconds < LeastSeconds || seconds > MostSeconds
                ? (DateTimeOffset?)null
                : DateTimeOffset.UnixEpoch.AddTicks(
                    (seconds * TimeSpan.TicksPerSecond) + (nanoseconds / NanosecondsPerTick));

        /// <summary>Converts a number for the library, which must not be negative.</summary>
        internal static ulong Count(long value, string name) =>
            value >= 0
                ? (ulong)value
                : throw new InvalidArgumentException($"{name} is {value}; it must be 0 or more");

        /// <summary>Converts the position or time at which a read ends. The library takes 0 for
        /// unset, so a given 0 becomes 1, which is also before all events.</summary>
        internal static ulong Past(long? value, string name) =>
            value is long given ? Math.Max(Count(given, name), 1) : 0;

        /// <summary>Returns whole milliseconds, rounded up, so that a short deadline does not
        /// become 0; <see cref="Timeout.InfiniteTimeSpan"/> means no limit.</summary>
        internal static ulong Ms(TimeSpan duration) =>
            duration == Timeout.InfiniteTimeSpan ? Abi.Forever
                : duration <= TimeSpan.Zero ? 0
                : ((ulong)duration.Ticks + TimeSpan.TicksPerMillisecond
                    - 1) / TimeSpan.TicksPerMillisecond;
    }
}

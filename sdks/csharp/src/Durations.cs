using System;
using System.Globalization;
using System.Text.RegularExpressions;

namespace Kimberlite.Client
{
    /// <summary>Durations as .NET writes them, and in the ISO 8601 of other languages.</summary>
    internal static class Durations
    {
        // Java puts the sign on each number. The limits on digits keep the arithmetic exact.
        private const string Number = @"([-+]?[0-9]{1,13}(?:\.[0-9]{1,9})?)";

        private static readonly Regex Pattern = new(
            $@"^[-+]?P(?!\z)(?:{Number}W)?(?:{Number}D)?"
            + $@"(?:T(?!\z)(?:{Number}H)?(?:{Number}M)?(?:{Number}S)?)?\z");

        private static readonly int[] Seconds = { 7 * 86_400, 86_400, 3_600, 60, 1 };

        /// <summary>Reads either notation; returns null unless a TimeSpan holds it.</summary>
        internal static TimeSpan? Parse(string text)
        {
            try
            {
                return text.Contains(':')
                    ? TimeSpan.ParseExact(text, "c", CultureInfo.InvariantCulture)
                    : ParseIso(text);
            }
            catch (Exception e) when (e is FormatException or OverflowException)
            {
                return null;
            }
        }

        /// <summary>Returns null for other notations, and for years and months.</summary>
        internal static TimeSpan? ParseIso(string text)
        {
            Match match = Pattern.Match(text);
            if (!match.Success)
            {
                return null;
            }
            decimal ticks = 0;
            for (int i = 0; i < Seconds.Length; i++)
            {
                Group part = match.Groups[i + 1];
                ticks += part.Success
                    ? decimal.Parse(part.Value, CultureInfo.InvariantCulture) * Seconds[i]
                        * TimeSpan.TicksPerSecond
                    : 0;
            }
            MismatchException.Require(ticks % 1 == 0, "a TimeSpan has a precision of 100 ns");
            return new TimeSpan((long)(text[0] == '-' ? -ticks : ticks));
        }
    }
}

using System;
using System.Collections.Generic;
using System.Globalization;
using System.Linq;
using System.Text.RegularExpressions;
using System.Xml;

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

        /// <summary>The strings that the SDKs write: ISO 8601 with days, or with hours as its
        /// largest unit.</summary>
        internal static IEnumerable<string> Notations(TimeSpan duration)
        {
            string withDays = XmlConvert.ToString(duration);
            long hours = Math.Abs(duration.Ticks / TimeSpan.TicksPerHour);
            string withHours = Regex.Replace(withDays, "[0-9]+DT?(?:[0-9]+H)?", $"T{hours}H");
            // Java writes -PT1H30M as PT-1H-30M.
            string signed = withHours[0] == '-'
                ? Regex.Replace(withHours.Substring(1), "[0-9.]+", "-$0")
                : withHours;
            return new[] { withDays, withHours, signed }.Distinct();
        }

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

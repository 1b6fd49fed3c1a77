using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.Linq;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>The assertions of the tests.</summary>
    internal static class Check
    {
        internal static void Equal<T>(T expected, T actual)
        {
            if (!EqualityComparer<T>.Default.Equals(expected, actual))
            {
                throw new Exception($"expected {expected}, got {actual}");
            }
        }

        internal static void Same<T>(IEnumerable<T> expected, IEnumerable<T> actual)
        {
            if (!expected.SequenceEqual(actual))
            {
                throw new Exception(
                    $"expected {string.Join(", ", expected)}, got {string.Join(", ", actual)}");
            }
        }

        internal static void True(bool held, string what)
        {
            if (!held)
            {
                throw new Exception(what);
            }
        }

        internal static void Contains(string part, string text) =>
            True(text.Contains(part), $"{part} is missing in: {text}");

        /// <summary>Polls until a condition holds; the limit only ends a failing test.</summary>
        internal static async Task EventuallyAsync(string what, Func<Task<bool>> holds)
        {
            var clock = Stopwatch.StartNew();
            while (!await holds())
            {
                True(clock.Elapsed < TimeSpan.FromMinutes(2), $"timed out waiting until {what}");
                await Task.Delay(10);
            }
        }

        internal static Task EventuallyAsync(string what, Func<bool> holds) =>
            EventuallyAsync(what, () => Task.FromResult(holds()));

        /// <summary>Returns the exception that a call must throw, of this class or a
        /// subclass.</summary>
        internal static async Task<T> ThrowsAsync<T>(Func<Task> call)
            where T : Exception
        {
            try
            {
                await call();
            }
            catch (T expected)
            {
                return expected;
            }
            throw new Exception($"the call succeeded instead of throwing {typeof(T).Name}");
        }

        internal static T Throws<T>(Action call)
            where T : Exception
        {
            try
            {
                call();
            }
            catch (T expected)
            {
                return expected;
            }
            throw new Exception($"the call succeeded instead of throwing {typeof(T).Name}");
        }
    }
}

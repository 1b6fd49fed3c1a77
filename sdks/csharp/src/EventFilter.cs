using System;
using System.Collections.Generic;
using System.Linq;
using System.Text;

namespace Kimberlite.Client
{
    /// <summary>Which events are wanted: those that pass every test that the filter has. It never
    /// changes.</summary>
    /// <remarks><c>EventFilter.All.WithSubjects("patient/7").WithTypes("visit.created")</c>. A list
    /// has 1 to <see cref="Limits.FilterValues"/> values. An empty one is refused, so that a list
    /// which happens to be empty never shows everything.</remarks>
    public sealed class EventFilter
    {
        private readonly byte[] prefix;
        private readonly uint dataClasses;
        private readonly byte[][] types;
        private readonly byte[][] subjects;

        private EventFilter(byte[] prefix, uint dataClasses, byte[][] types, byte[][] subjects)
        {
            this.prefix = prefix;
            this.dataClasses = dataClasses;
            this.types = types;
            this.subjects = subjects;
        }

        /// <summary>Calls a function of the library with a filter that is valid until it
        /// returns.</summary>
        internal unsafe delegate uint Borrower(KmbFilter* filter);

        /// <summary>The filter that every event passes.</summary>
        public static EventFilter All { get; } =
            new EventFilter(Array.Empty<byte>(), 0, Array.Empty<byte[]>(), Array.Empty<byte[]>());

        /// <summary>The same filter for events with one of these types.</summary>
        /// <param name="types">The types, which replace earlier ones.</param>
        /// <returns>A new filter.</returns>
        public EventFilter WithTypes(params string[] types) => WithTypes(types.AsEnumerable());

        /// <summary>The same filter for events with one of these types.</summary>
        /// <param name="types">The types, which replace earlier ones.</param>
        /// <returns>A new filter.</returns>
        public EventFilter WithTypes(IEnumerable<string> types) =>
            new EventFilter(prefix, dataClasses, Encoded(types, nameof(types)), subjects);

        /// <summary>The same filter for events with one of these subjects.</summary>
        /// <param name="subjects">The subjects, which replace earlier ones.</param>
        /// <returns>A new filter.</returns>
        public EventFilter WithSubjects(params string[] subjects) =>
            WithSubjects(subjects.AsEnumerable());

        /// <summary>The same filter for events with one of these subjects.</summary>
        /// <param name="subjects">The subjects, which replace earlier ones.</param>
        /// <returns>A new filter.</returns>
        public EventFilter WithSubjects(IEnumerable<string> subjects) =>
            new EventFilter(prefix, dataClasses, types, Encoded(subjects, nameof(subjects)));

        /// <summary>The same filter for streams whose names begin so; only for following and named
        /// readers.</summary>
        /// <param name="prefix">The beginning, whatever the case of ASCII letters; it must not be
        /// empty.</param>
        /// <returns>A new filter.</returns>
        public EventFilter WithPrefix(string prefix) =>
            prefix == ""
                ? throw new InvalidArgumentException("prefix is empty; omit it to select all")
                : new EventFilter(Text.Utf8(prefix, nameof(prefix)), dataClasses, types, subjects);

        /// <summary>The same filter for streams of one of these classes; only for following and
        /// named readers.</summary>
        /// <param name="dataClasses">The classes, which replace earlier ones.</param>
        /// <returns>A new filter.</returns>
        public EventFilter WithDataClasses(params DataClass[] dataClasses) =>
            WithDataClasses(dataClasses.AsEnumerable());

        /// <summary>The same filter for streams of one of these classes; only for following and
        /// named readers.</summary>
        /// <param name="dataClasses">The classes, which replace earlier ones.</param>
        /// <returns>A new filter.</returns>
        public EventFilter WithDataClasses(IEnumerable<DataClass> dataClasses)
        {
            uint set = 0;
            foreach (DataClass one in Checked(dataClasses, nameof(dataClasses)))
            {
                // A shift wraps around, which would make an invalid number a valid class.
                set |= Enum.IsDefined(typeof(DataClass), one)
                    ? 1u << (int)one
                    : throw new InvalidDataClassException($"dataClasses has the unknown {one}");
            }
            return new EventFilter(prefix, set, types, subjects);
        }

        /// <summary>Returns the numbers of values, but none of them, so that the text can be
        /// logged.</summary>
        /// <returns>The text.</returns>
        public override string ToString() =>
            $"EventFilter({types.Length} types, {subjects.Length} subjects)";

        internal string[] Types() => Array.ConvertAll(types, Encoding.UTF8.GetString);

        /// <summary>Rejects null, which a failed lookup would otherwise turn into all
        /// events.</summary>
        internal static EventFilter Required(EventFilter? filter) =>
            filter ?? throw new InvalidArgumentException("filter is null; omit it to select all");

        internal static unsafe uint Lend(EventFilter? filter, Borrower borrower) =>
            filter == null ? borrower(null) : filter.Lend(borrower);

        private unsafe uint Lend(Borrower borrower)
        {
            byte[][] values = types.Concat(subjects).ToArray();
            byte[] text = values.Prepend(prefix).SelectMany(value => value).ToArray();
            fixed (byte* start = text)
            fixed (uint* lengths = Array.ConvertAll(values, value => (uint)value.Length))
            {
                var filter = new KmbFilter
                {
                    Text = start,
                    TextLen = (UIntPtr)text.Length,
                    Lens = lengths,
                    PrefixLen = (uint)prefix.Length,
                    TypeCount = (uint)types.Length,
                    SubjectCount = (uint)subjects.Length,
                    DataClasses = dataClasses,
                };
                return borrower(&filter);
            }
        }

        private static T[] Checked<T>(IEnumerable<T> values, string name)
        {
            T[] all = values?.ToArray() ?? throw new InvalidArgumentException($"{name} is null");
            return all.Length > 0
                ? all
                : throw new InvalidArgumentException(
                    $"{name} is empty; give at least one, or omit it to match all");
        }

        private static byte[][] Encoded(IEnumerable<string> values, string name) =>
            Checked(values, name).Select((value, i) => Text.Utf8(value, $"{name}[{i}]")).ToArray();
    }
}

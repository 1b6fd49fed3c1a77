using System;
using System.Collections;
using System.Collections.Generic;

namespace Kimberlite.Client
{
    /// <summary>Values for the parameters <c>@name</c>, <c>:name</c> and <c>$name</c>, which every
    /// query method accepts: <c>new NamedParameters { ["patient"] = 7 }</c>. Names are
    /// case-sensitive, and their prefix is optional.</summary>
    public sealed class NamedParameters : IReadOnlyList<object?>
    {
        private readonly SortedList<string, object?> values;

        /// <summary>Creates an empty set of parameters.</summary>
        public NamedParameters() =>
            values = new SortedList<string, object?>(StringComparer.Ordinal);

        /// <summary>Copies a dictionary.</summary>
        /// <param name="values">The values by name.</param>
        public NamedParameters(IDictionary<string, object?> values) =>
            this.values = new SortedList<string, object?>(values, StringComparer.Ordinal);

        /// <summary>The number of parameters.</summary>
        public int Count => values.Count;

        /// <summary>The value of a parameter.</summary>
        /// <param name="name">The parameter's name.</param>
        public object? this[string name]
        {
            get => values[name];
            set => values[name] = value;
        }

        object? IReadOnlyList<object?>.this[int index] =>
            new KeyValuePair<string, object?>(values.Keys[index], values.Values[index]);

        /// <summary>Enumerates the parameters.</summary>
        /// <returns>A <see cref="KeyValuePair{TKey, TValue}"/> for each name and value.</returns>
        public IEnumerator<object?> GetEnumerator()
        {
            foreach (KeyValuePair<string, object?> pair in values)
            {
                yield return pair;
            }
        }

        IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
    }
}

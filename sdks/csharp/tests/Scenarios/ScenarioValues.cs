using System;
using System.Collections.Generic;
using System.Globalization;
using System.Linq;
using System.Numerics;
using System.Text.Json;
using System.Text.RegularExpressions;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <summary>A step whose outcome differs from what the scenario expects.</summary>
    internal sealed class ScenarioException : Exception
    {
        internal ScenarioException(string message)
            : base(message) { }
    }

    /// <summary>Bytes that are compared by content.</summary>
    internal sealed class Blob : IEquatable<Blob>
    {
        internal Blob(ReadOnlySpan<byte> data) => Data = data.ToArray();

        internal byte[] Data { get; }

        public bool Equals(Blob? other) => other != null && Data.AsSpan().SequenceEqual(other.Data);

        public override bool Equals(object? other) => Equals(other as Blob);

        public override int GetHashCode() => Data.Length;

        public override string ToString() => $"{Data.Length} bytes";
    }

    /// <summary>The values of scenarios, each in a single form, so that they can be compared with
    /// Equals: integers as <see cref="BigInteger"/>, floats as double, bytes as <see cref="Blob"/>,
    /// text, booleans, null and lists.</summary>
    internal sealed class ScenarioValues
    {
        private static readonly Regex Reference = new Regex(@"^\$(\w+)([+-]\d+)?$");

        private readonly Dictionary<string, object?> saved = new Dictionary<string, object?>();

        internal void Save(string name, object? value) => saved[name] = value;

        /// <summary>Converts an unsigned 64-bit number.</summary>
        internal static object Unsigned(long value) => new BigInteger((ulong)value);

        /// <summary>A cell of a result.</summary>
        internal static object? Cell(object? value) => value switch
        {
            long number => new BigInteger(number),
            byte[] data => new Blob(data),
            _ => value,
        };

        internal static bool Same(object? left, object? right) =>
            left is List<object?> one && right is List<object?> other
                ? one.Count == other.Count && one.Zip(other, Same).All(same => same)
                : Equals(left, right);

        internal static string Shown(object? value) => value is List<object?> list
            ? $"[{string.Join(", ", list.Select(Shown))}]"
            : value?.ToString() ?? "null";

        /// <summary>Converts a value of the file, and replaces references.</summary>
        internal object? Plain(JsonElement json)
        {
            switch (json.ValueKind)
            {
                case JsonValueKind.Null:
                    return null;
                case JsonValueKind.True:
                case JsonValueKind.False:
                    return json.GetBoolean();
                case JsonValueKind.Number:
                    return BigInteger.Parse(json.GetRawText(), CultureInfo.InvariantCulture);
                case JsonValueKind.Array:
                    return json.EnumerateArray().Select(Plain).ToList();
                case JsonValueKind.Object:
                    return Form(json);
                default:
                    string text = json.RequireString();
                    return text.StartsWith("$") ? Referred(text) : text;
            }
        }

        private static object Form(JsonElement json)
        {
            List<string> keys = json.EnumerateObject().Select(key => key.Name).ToList();
            if (keys.Count == 1 && keys[0] == "int")
            {
                return BigInteger.Parse(json.GetProperty("int").RequireString());
            }
            if (keys.Count == 1 && keys[0] == "float")
            {
                return json.GetProperty("float").GetDouble();
            }
            bool repeated = keys.Contains("times");
            if (!keys.Contains("hex") || keys.Count != (repeated ? 2 : 1))
            {
                throw new ScenarioException(
                    $"a value has an unknown form: {string.Join(", ", keys)}");
            }
            byte[] part = Convert.FromHexString(json.GetProperty("hex").RequireString());
            var whole =
                new byte[part.Length * (repeated ? json.GetProperty("times").GetInt32() : 1)];
            for (int offset = 0; offset < whole.Length; offset += part.Length)
            {
                part.CopyTo(whole, offset);
            }
            return new Blob(whole);
        }

        private object? Referred(string text)
        {
            Match match = Reference.Match(text);
            if (!match.Success)
            {
                throw new ScenarioException($"{text} is not a reference");
            }
            if (!saved.TryGetValue(match.Groups[1].Value, out object? value))
            {
                throw new ScenarioException($"nothing was saved as {match.Groups[1].Value}");
            }
            return match.Groups[2].Success
                ? (BigInteger)value!
                    + BigInteger.Parse(match.Groups[2].Value, NumberStyles.AllowLeadingSign)
                : value;
        }
    }

    /// <summary>The arguments of a step. An operation takes those that it knows; any remaining
    /// argument is an error.</summary>
    internal sealed class ScenarioArguments
    {
        private readonly ScenarioValues values;
        private readonly Dictionary<string, JsonElement> left = new Dictionary<string,
            JsonElement>();

        internal ScenarioArguments(ScenarioValues values) => this.values = values;

        internal void Put(string key, JsonElement value) => left.Add(key, value);

        internal bool Has(string key) => left.ContainsKey(key);

        /// <summary>Fails if an argument was not taken; call it before the client.</summary>
        internal void Done()
        {
            if (left.Count > 0)
            {
                throw new ScenarioException($"it takes no {left.Keys.First()}");
            }
        }

        /// <summary>Takes an argument; returns null if it is missing.</summary>
        internal object? Take(string key) =>
            left.Remove(key, out JsonElement value) ? values.Plain(value) : null;

        internal object? Need(string key) => left.ContainsKey(key)
            ? Take(key)
            : throw new ScenarioException($"it needs {key}");

        internal string Text(string key) => $"{Need(key)}";

        internal string Text(string key, string otherwise) => Take(key)?.ToString() ?? otherwise;

        internal long Number(string key) => Number(Need(key), key);

        internal long Number(string key, long otherwise) =>
            left.ContainsKey(key) ? Number(key) : otherwise;

        /// <summary>Takes a 64-bit number, signed or unsigned.</summary>
        internal static long Number(object? value, string what) =>
            value is BigInteger number && number >= long.MinValue && number <= ulong.MaxValue
                ? (number > long.MaxValue ? (long)(ulong)number : (long)number)
                : throw new ScenarioException($"{what} is not a 64-bit number: {value}");

        internal List<object?> List(string key) => (List<object?>)Need(key)!;

        /// <summary>Takes a map with any keys.</summary>
        internal Dictionary<string, object?> Map(string key) =>
            left.Remove(key, out JsonElement json)
                ? json.EnumerateObject().ToDictionary(
                    one => one.Name, one => values.Plain(one.Value))
                : throw new ScenarioException($"it needs {key}");
    }

    internal static class JsonElementExtensions
    {
        /// <summary>Like GetString, but rejects a JSON null.</summary>
        internal static string RequireString(this JsonElement json) =>
            json.GetString() ?? throw new ScenarioException("expected a string, got null");
    }
}

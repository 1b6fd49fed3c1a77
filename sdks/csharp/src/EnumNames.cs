using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Globalization;
using System.Linq;
using System.Reflection;
#if NET8_0_OR_GREATER
using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
#endif

namespace Kimberlite.Client
{
    /// <summary>The strings and numbers that stand for an enum's values in JSON.</summary>
    /// <remarks>They are those that the codecs of the process write, and those of the enum's own
    /// <c>JsonConverter</c> attribute.</remarks>
    internal sealed class EnumNames
    {
        private const string Separator = ", ";

        private static readonly ConcurrentDictionary<Type, EnumNames> Known = new();

        private readonly Type type;
        private readonly FieldInfo[] members;
        private readonly bool isFlags;

        /// <summary>The array is replaced, never changed.</summary>
        private Notation[] notations = Array.Empty<Notation>();

#if NET8_0_OR_GREATER
        [UnconditionalSuppressMessage(
            "Trimming", "IL2070", Justification = "An enum's fields are never trimmed.")]
#endif
        private EnumNames(Type type)
        {
            this.type = type;
            members = type.GetFields(BindingFlags.Public | BindingFlags.Static);
            isFlags = type.IsDefined(typeof(FlagsAttribute), false);
            if (type == typeof(DataClass))
            {
                // The column data_class has these names.
                Add(value => value.ToString().Replace("Phi", "PHI"));
            }
#if NET8_0_OR_GREATER
            AddOwnConverter();
#endif
        }

        internal static EnumNames Of(Type type) => Known.GetOrAdd(type, key => new EnumNames(key));

        /// <summary>Returns a parameter's value and its labels.</summary>
        /// <exception cref="InvalidArgumentException">The stored form is unknown or
        /// ambiguous.</exception>
        internal (object Value, string[] Labels) Bind(Enum value, string what)
        {
            object[] stored = notations.Select(one => one.Write(value)).OfType<object>()
                .Distinct().ToArray();
            long[] numbers = stored.OfType<long>().ToArray();
            if (stored.Length == 0 || numbers.Length > 1 || stored.Any(one => IsOther(one, value)))
            {
                string problem = stored.Length == 0
                    ? "no EventCodec with a JsonEventFormat stores this value"
                    : "its stored form is ambiguous";
                throw new InvalidArgumentException(
                    $"{what} is a {type}, but {problem}. Pass the number or the string that the "
                    + "events have, such as (int)value or value.ToString()");
            }
            string[] names = stored.OfType<string>().ToArray();
            if (numbers.Length == 1)
            {
                return (numbers[0], names);
            }
            // Serializers without a converter store the number. A name can also be a number.
            object own = Convert.ChangeType(value, value.GetTypeCode());
            bool hasNumberAsName = notations.SelectMany(one => one.Values.Keys).OfType<string>()
                .Any(name => double.TryParse(
                    name, NumberStyles.Float, CultureInfo.InvariantCulture, out _));
            return hasNumberAsName ? (names[0], names.Skip(1).ToArray()) : (own, names);
        }

        /// <summary>The value that a stored number stands for, or null.</summary>
        internal object? Parse(long number)
        {
            Enum?[] owners = Owners(number);
            if (owners.Length > 0)
            {
                return owners.Length == 1 ? owners[0] : null;
            }
            string digits = number.ToString(CultureInfo.InvariantCulture);
            return Enum.TryParse(type, digits, out object? value)
                && !notations.Any(one => one.Write((Enum)value!) is long other && other != number)
                ? value
                : null;
        }

        /// <summary>The value that a name, a list of flags or a number stands for, or
        /// null.</summary>
        internal object? Parse(string text)
        {
            Enum?[] owners = Owners(text);
            if (owners.Length > 0)
            {
                return owners.Length == 1 ? owners[0] : null;
            }
            IEnumerable<string> parts = isFlags ? text.Split(',') : new[] { text };
            string[] declared = parts.Select(part => part.Trim())
                .Select(part => Member(part)?.ToString() ?? part).ToArray();
            // The parser combines a list of names, even if they are not flags.
            return (isFlags || !text.Contains(','))
                && Enum.TryParse(type, string.Join(Separator, declared), out object? value)
                ? value
                : null;
        }

        /// <summary>The members that are stored in this form; null for several of one
        /// notation.</summary>
        private Enum?[] Owners(object stored) => notations
            .Where(one => one.Values.ContainsKey(stored))
            .Select(one => one.Values[stored]).Distinct().ToArray();

        private bool IsOther(object stored, Enum value) =>
            Owners(stored).Any(owner => !value.Equals(owner));

        /// <summary>The only member with this name, in a notation, an attribute or any
        /// case.</summary>
        private Enum? Member(string name)
        {
            Enum?[] found = Owners(name);
            if (found.Length == 0)
            {
                found = members
                    .Where(member => AttributeName(member) == name
                        || InstanceField.Fold(member.Name) == InstanceField.Fold(name))
                    .Select(ValueOf).Distinct().ToArray();
            }
            return found.Length == 1 ? found[0] : null;
        }

        private static Enum ValueOf(FieldInfo member) => (Enum)member.GetValue(null)!;

        /// <summary>The name from <c>EnumMember</c>, or from the attribute of .NET 9.</summary>
        private static string? AttributeName(FieldInfo member) => member.CustomAttributes
            .Select(attribute => attribute.AttributeType.Name switch
            {
                "JsonStringEnumMemberNameAttribute" => attribute.ConstructorArguments[0].Value,
                "EnumMemberAttribute" => attribute.NamedArguments.FirstOrDefault().TypedValue.Value,
                _ => null,
            })
            .OfType<string>().FirstOrDefault();

        private void Add(Func<Enum, object?> write)
        {
            // Programs may create many equal codecs. Flags can also differ in how they are joined.
            Enum[] samples = members.Zip(members.Skip(1), (a, b) => $"{a.Name}, {b.Name}")
                .Where(_ => isFlags).Concat(members.Select(member => member.Name))
                .Select(names => (Enum)Enum.Parse(type, names)).ToArray();
            object?[] written = samples.Select(write).ToArray();
            lock (members)
            {
                if (!notations.Any(known => samples.Select(known.Write).SequenceEqual(written)))
                {
                    notations = notations.Append(new Notation(members, write)).ToArray();
                }
            }
        }

#if NET8_0_OR_GREATER
        /// <summary>Adds what a serializer writes for an enum or a nullable one.</summary>
        internal void Add(JsonTypeInfo serializer) => Add(value =>
        {
            try
            {
                JsonElement json = JsonSerializer.SerializeToElement(value, serializer);
                return json.ValueKind switch
                {
                    // Flags can be an array, for which ->> returns the JSON.
                    JsonValueKind.String or JsonValueKind.Array => json.ToString(),
                    JsonValueKind.Number when json.TryGetInt64(out long number) => number,
                    _ => (object?)null,
                };
            }
            catch (Exception e) when (MismatchException.IsAboutValue(e))
            {
                // No event has a value that the serializer cannot write.
                return null;
            }
        });

        [UnconditionalSuppressMessage("Trimming", "IL2026", Justification = "Guarded below.")]
        [UnconditionalSuppressMessage("AOT", "IL3050", Justification = "Guarded below.")]
        private void AddOwnConverter()
        {
            if (JsonSerializer.IsReflectionEnabledByDefault
                && type.IsDefined(typeof(JsonConverterAttribute), false))
            {
                Add(JsonSerializerOptions.Default.GetTypeInfo(type));
            }
        }
#endif

        /// <summary>One way to write the values.</summary>
        private sealed class Notation
        {
            internal Notation(FieldInfo[] members, Func<Enum, object?> write)
            {
                Write = write;
                Values = members.Select(ValueOf).Distinct().GroupBy(write)
                    .Where(all => all.Key != null)
                    .ToDictionary(all => all.Key!, all => all.Count() > 1 ? null : all.First());
            }

            /// <summary>Returns a value's string or long, or null if it has neither.</summary>
            internal Func<Enum, object?> Write { get; }

            /// <summary>The members by their stored forms; null for a shared form.</summary>
            internal Dictionary<object, Enum?> Values { get; }
        }
    }
}

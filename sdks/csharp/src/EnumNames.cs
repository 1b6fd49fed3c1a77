using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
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
    /// <summary>The strings that can stand for an enum's values in JSON.</summary>
    /// <remarks>A query does not know which serializer wrote the events. These are therefore the
    /// names under every built-in naming policy, those from attributes, and those that the
    /// application's codecs, converters and policies write. A string that would stand for two
    /// values belongs to the one that has it most explicitly.</remarks>
    internal sealed class EnumNames
    {
        private const string Separator = ", ";

        private static readonly ConcurrentDictionary<Type, EnumNames> Known = new();

        private readonly Type type;
        private readonly FieldInfo[] members;
        private readonly bool isFlags;

        /// <summary>The notations, from the most explicit to the least. The array is replaced,
        /// never changed.</summary>
        private Notation[] notations;

#if NET8_0_OR_GREATER
        [UnconditionalSuppressMessage(
            "Trimming", "IL2070", Justification = "An enum's fields are never trimmed.")]
#endif
        private EnumNames(Type type)
        {
            this.type = type;
            members = type.GetFields(BindingFlags.Public | BindingFlags.Static);
            isFlags = type.IsDefined(typeof(FlagsAttribute), false);
            var names = new List<Func<FieldInfo, string>> { AttributeName, member => member.Name };
#if NET8_0_OR_GREATER
            JsonNamingPolicy[] policies =
            {
                JsonNamingPolicy.CamelCase,
                JsonNamingPolicy.SnakeCaseLower, JsonNamingPolicy.SnakeCaseUpper,
                JsonNamingPolicy.KebabCaseLower, JsonNamingPolicy.KebabCaseUpper,
            };
            names.AddRange(policies.Select(policy =>
                new Func<FieldInfo, string>(member => policy.ConvertName(member.Name))));
#else
            names.Add(member => char.ToLowerInvariant(member.Name[0]) + member.Name.Substring(1));
#endif
            if (type == typeof(DataClass))
            {
                // The column data_class has these names.
                names.Add(member => member.Name.Replace("Phi", "PHI"));
            }
            notations = names.Select(name => new Notation(members, Joining(name))).ToArray();
#if NET8_0_OR_GREATER
            AddSerializers();
#endif
        }

        internal static EnumNames Of(Type type) => Known.GetOrAdd(type, key => new EnumNames(key));

        /// <summary>The strings that stand for a value and for no other, including its
        /// digits.</summary>
        internal IEnumerable<string> Labels(Enum value) => notations
            .Select(notation => notation.Write(value)).OfType<string>()
            .Append(value.ToString("D")).Distinct()
            .Where(label => Owner(label)?.Equals(value) ?? !IsShared(label));

        /// <summary>The value that a name, a list of flags or a number stands for, or
        /// null.</summary>
        internal object? Parse(string text)
        {
            if (Owner(text) is Enum named)
            {
                return named;
            }
            IEnumerable<string> parts = isFlags ? text.Split(',') : new[] { text };
            string[] declared = parts.Select(part => part.Trim())
                .Select(part => (Owner(part) ?? OtherSpelling(part))?.ToString() ?? part).ToArray();
            // The parser combines a list of names, even if they are not flags.
            return (isFlags || !text.Contains(','))
                && Enum.TryParse(type, string.Join(Separator, declared), out object? value)
                ? value
                : null;
        }

        private Enum? Owner(string name) => notations
            .Select(notation => notation.Values.GetValueOrDefault(name))
            .FirstOrDefault(value => value != null);

        private bool IsShared(string name) => notations.Any(one => one.Values.ContainsKey(name));

        private Enum? OtherSpelling(string name)
        {
            Enum[] found = members
                .Where(member => InstanceField.Fold(member.Name) == InstanceField.Fold(name))
                .Select(ValueOf).Distinct().ToArray();
            return found.Length == 1 ? found[0] : null;
        }

        private static Enum ValueOf(FieldInfo member) => (Enum)member.GetValue(null)!;

        /// <summary>The name from <c>EnumMember</c>, or from the attribute of .NET 9.</summary>
        private static string AttributeName(FieldInfo member) => member.CustomAttributes
            .Select(attribute => attribute.AttributeType.Name switch
            {
                "JsonStringEnumMemberNameAttribute" => attribute.ConstructorArguments[0].Value,
                "EnumMemberAttribute" => attribute.NamedArguments.FirstOrDefault().TypedValue.Value,
                _ => null,
            })
            .OfType<string>().FirstOrDefault() ?? member.Name;

        /// <summary>Writes a value as the serializers do, from the names of its members.</summary>
        private Func<Enum, string?> Joining(Func<FieldInfo, string> name)
        {
            Dictionary<string, string> names = members.ToDictionary(member => member.Name, name);
            return value =>
            {
                string[] parts = value.ToString().Split(Separator);
                return parts.All(names.ContainsKey)
                    ? string.Join(Separator, parts.Select(part => names[part]))
                    : null;
            };
        }

#if NET8_0_OR_GREATER
        /// <summary>Adds the names that a serializer writes for an enum or a nullable
        /// one.</summary>
        internal void Add(JsonTypeInfo serializer, bool isExplicit = true)
        {
            var added = new Notation(members, value =>
            {
                try
                {
                    JsonElement json = JsonSerializer.SerializeToElement(value, serializer);
                    // Flags can be an array, for which ->> returns the JSON.
                    return json.ValueKind is JsonValueKind.String or JsonValueKind.Array
                        ? json.ToString()
                        : null;
                }
                catch (Exception e) when (MismatchException.IsAboutValue(e))
                {
                    // No event has a value that the serializer cannot write.
                    return null;
                }
            });
            // Programs may create many equal codecs. Flags can also differ in how they are joined.
            Enum[] samples = members.Zip(members.Skip(1), (a, b) => $"{a.Name}, {b.Name}")
                .Where(_ => isFlags).Concat(members.Select(member => member.Name))
                .Select(names => (Enum)Enum.Parse(type, names)).ToArray();
            string?[] written = samples.Select(added.Write).ToArray();
            lock (members)
            {
                if (!notations.Any(known => samples.Select(known.Write).SequenceEqual(written)))
                {
                    notations =
                        (isExplicit ? notations.Prepend(added) : notations.Append(added)).ToArray();
                }
            }
        }

        [UnconditionalSuppressMessage("Trimming", "IL2026", Justification = "Guarded below.")]
        [UnconditionalSuppressMessage("AOT", "IL3050", Justification = "Guarded below.")]
        private void AddSerializers()
        {
            if (!JsonSerializer.IsReflectionEnabledByDefault)
            {
                return;
            }
            if (type.IsDefined(typeof(JsonConverterAttribute), false))
            {
                Add(JsonSerializerOptions.Default.GetTypeInfo(type));
            }
            foreach (JsonTypeInfo serializer in DeclaredSerializers.Of(type))
            {
                Add(serializer, isExplicit: false);
            }
        }
#endif

        /// <summary>One way to write the values.</summary>
        private sealed class Notation
        {
            internal Notation(FieldInfo[] members, Func<Enum, string?> write)
            {
                Write = write;
                Values = members.Select(ValueOf).Distinct().GroupBy(write)
                    .Where(all => all.Key != null)
                    .ToDictionary(all => all.Key!, all => all.Count() > 1 ? null : all.First());
            }

            /// <summary>Returns a value's string, or null if it has none.</summary>
            internal Func<Enum, string?> Write { get; }

            /// <summary>The members by their names; null for a shared name.</summary>
            internal Dictionary<string, Enum?> Values { get; }
        }
    }
}

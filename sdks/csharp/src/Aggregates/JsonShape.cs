#if NET8_0_OR_GREATER
using System;
using System.Buffers;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Diagnostics.CodeAnalysis;
using System.Linq;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using static Kimberlite.Client.MismatchException;

namespace Kimberlite.Client
{
    /// <summary>Rejects JSON that the serializer would complete with defaults, and translates the
    /// names and durations of other languages. Apart from a <see cref="Declaration"/>, it
    /// uses only the serializer's metadata, which survives trimming.</summary>
    internal sealed class JsonShape
    {
        private readonly ConcurrentDictionary<JsonTypeInfo, Member[]> members = new();

        /// <summary>Returns the data in the notation that the serializer expects.</summary>
        internal ReadOnlyMemory<byte> Normalize(ReadOnlyMemory<byte> data, JsonTypeInfo type)
        {
            using JsonDocument document = JsonDocument.Parse(data);
            if (!Visit(document.RootElement, type, null, probe: false))
            {
                return data;
            }
            var output = new ArrayBufferWriter<byte>();
            using (var writer = new Utf8JsonWriter(output))
            {
                Visit(document.RootElement, type, writer, probe: false);
            }
            return output.WrittenMemory;
        }

        /// <summary>Throws for the innermost part of normalized data that cannot be deserialized.
        /// The serializer's own path is unusable, because it contains dictionary keys.</summary>
        internal void Locate(ReadOnlyMemory<byte> data, JsonTypeInfo type)
        {
            using JsonDocument document = JsonDocument.Parse(data);
            Visit(document.RootElement, type, null, probe: true);
        }

        /// <summary>Returns metadata that converts a property's value on its own.</summary>
        internal static JsonTypeInfo TypeOf(JsonPropertyInfo property, JsonTypeInfo owner)
        {
            JsonSerializerOptions options = owner.Options;
            JsonNumberHandling? numbers = property.NumberHandling ?? owner.NumberHandling;
            if (property.CustomConverter != null || numbers != null)
            {
                options = new(options) { NumberHandling = numbers ?? options.NumberHandling };
                if (property.CustomConverter != null)
                {
                    options.Converters.Insert(0, property.CustomConverter);
                }
                options.MakeReadOnly();
            }
            return options.GetTypeInfo(property.PropertyType);
        }

        internal static Type ItemType(Type? collection) =>
            collection == null
                ? throw new MismatchException("a collection must be an array or a generic type")
                : collection.GetElementType()
                    ?? collection.GenericTypeArguments.LastOrDefault()
                    ?? ItemType(collection.BaseType);

        /// <summary>Checks a value, and writes its translation if there is a writer. Returns
        /// whether the translation differs.</summary>
        private bool Visit(JsonElement node, JsonTypeInfo type, Utf8JsonWriter? writer, bool probe)
        {
            Type? underlying = Nullable.GetUnderlyingType(type.Type);
            bool differs = false;
            if (node.ValueKind == JsonValueKind.Null)
            {
                Require(underlying != null, "a required value is null");
                writer?.WriteNullValue();
            }
            else
            {
                JsonTypeInfo plain = underlying != null && IsBuiltIn(type)
                    ? type.Options.GetTypeInfo(underlying)
                    : type;
                differs = plain.Kind switch
                {
                    JsonTypeInfoKind.Object => VisitObject(node, plain, writer, probe),
                    JsonTypeInfoKind.None => VisitScalar(node, plain, writer),
                    _ => VisitItems(node, plain, writer, probe),
                };
            }
            try
            {
                _ = probe ? node.Deserialize(type) : null;
            }
            catch (InvalidOperationException) when (type.Kind == JsonTypeInfoKind.Object)
            {
                throw new MismatchException(
                    $"{type.Type.Name} cannot be created; check that each constructor parameter "
                    + "has the name and type of a property (InvalidOperationException)");
            }
            return differs;
        }

        private static bool IsBuiltIn(JsonTypeInfo type) =>
            type.Converter.GetType().Assembly == typeof(JsonSerializer).Assembly;

        private static bool VisitScalar(JsonElement node, JsonTypeInfo type, Utf8JsonWriter? writer)
        {
            // An application's converter chooses its own notation.
            if ((type.Type == typeof(DateTimeOffset) || type.Type == typeof(DateTime))
                && IsBuiltIn(type))
            {
                Require(
                    node.GetDateTime().Kind != DateTimeKind.Unspecified,
                    "the time has no time zone; use a UTC DateTime, DateTimeOffset or DateOnly");
            }
            else if (type.Type.IsEnum && IsBuiltIn(type))
            {
                Require(node.ValueKind == JsonValueKind.String, "an enum must be a string");
            }
            else if (type.Type == typeof(TimeSpan) && IsBuiltIn(type)
                && Durations.ParseIso(node.GetString()!) is TimeSpan duration)
            {
                writer?.WriteStringValue(duration.ToString("c"));
                return true;
            }
            Copy(node, writer);
            return false;
        }

        private bool VisitItems(
            JsonElement node, JsonTypeInfo type, Utf8JsonWriter? writer, bool probe)
        {
            JsonTypeInfo itemType = type.Options.GetTypeInfo(ItemType(type.Type));
            bool keyed = type.Kind == JsonTypeInfoKind.Dictionary;
            bool differs = false;
            int index = 0;
            void VisitItem(JsonElement item)
            {
                try
                {
                    differs |= Visit(item, itemType, writer, probe);
                    index++;
                }
                catch (Exception e) when (IsAboutValue(e))
                {
                    throw At(Item(keyed, index), e);
                }
            }

            if (keyed)
            {
                writer?.WriteStartObject();
                foreach (JsonProperty entry in node.EnumerateObject())
                {
                    writer?.WritePropertyName(entry.Name);
                    VisitItem(entry.Value);
                }
                writer?.WriteEndObject();
                return differs;
            }
            writer?.WriteStartArray();
            foreach (JsonElement item in node.EnumerateArray())
            {
                VisitItem(item);
            }
            writer?.WriteEndArray();
            return differs;
        }

        private bool VisitObject(
            JsonElement node, JsonTypeInfo type, Utf8JsonWriter? writer, bool probe)
        {
            Member[] all = members.GetOrAdd(type, MembersOf);
            JsonPolymorphismOptions? family = type.PolymorphismOptions;
            string? tagKey = null;
            bool differs = false;
            writer?.WriteStartObject();
            if (family != null)
            {
                // The serializer requires the discriminator before the properties.
                string name = family.TypeDiscriminatorPropertyName;
                tagKey = node.TryGetProperty(name, out _) ? name : OtherKey(node, name, all);
                if (tagKey != null)
                {
                    JsonElement tag = node.GetProperty(tagKey);
                    type = type.Options.GetTypeInfo(family.DerivedTypes
                        .FirstOrDefault(one => one.TypeDiscriminator?.ToString() == tag.ToString())
                        .DerivedType ?? type.Type);
                    all = members.GetOrAdd(type, MembersOf);
                    differs = !node.EnumerateObject().First().NameEquals(name);
                    writer?.WritePropertyName(name);
                    Copy(tag, writer);
                }
            }
            string?[] keys = Keys(node, all);
            if (writer != null)
            {
                // Unknown keys can be extension data.
                foreach (JsonProperty other in node.EnumerateObject()
                    .Where(one => one.Name != tagKey && !keys.Contains(one.Name)))
                {
                    other.WriteTo(writer);
                }
            }
            for (int i = 0; i < all.Length; i++)
            {
                try
                {
                    differs |= VisitMember(node, keys[i], all[i], type, writer, probe);
                }
                catch (Exception e) when (IsAboutValue(e))
                {
                    throw At(all[i].Info.Name, e);
                }
            }
            writer?.WriteEndObject();
            return differs;
        }

        private bool VisitMember(
            JsonElement node, string? key, Member member, JsonTypeInfo owner,
            Utf8JsonWriter? writer, bool probe)
        {
            JsonElement value = key == null ? default : node.GetProperty(key);
            bool present = key != null && value.ValueKind != JsonValueKind.Null;
            Require(
                present || member.IsNullable || (key == null && member.Default != null),
                "a required value is missing or null");
            JsonPropertyInfo info = member.Info;
            if (key == null)
            {
                // The serializer knows no attribute for defaults, and generated code resets some.
                if (member.Default != null && writer != null)
                {
                    writer.WritePropertyName(info.Name);
                    JsonSerializer.Serialize(writer, member.Default, TypeOf(info, owner));
                }
                return member.Default != null;
            }
            bool differs = key != info.Name;
            writer?.WritePropertyName(info.Name);
            if (present && probe && !member.IsIgnored)
            {
                return Visit(value, TypeOf(info, owner), null, probe);
            }
            if (present && info.Get != null && info.CustomConverter == null)
            {
                JsonTypeInfo type = owner.Options.GetTypeInfo(info.PropertyType);
                return Visit(value, type, writer, probe) | differs;
            }
            Copy(value, writer);
            return differs;
        }

        /// <summary>Returns the key of each member, or null if the member is absent.</summary>
        private static string?[] Keys(JsonElement node, Member[] all)
        {
            var keys = new string?[all.Length];
            int unclaimed = 0;
            foreach (JsonProperty _ in node.EnumerateObject())
            {
                unclaimed++;
            }
            for (int i = 0; i < all.Length; i++)
            {
                keys[i] = node.TryGetProperty(all[i].Info.Name, out _) ? all[i].Info.Name : null;
                unclaimed -= keys[i] == null ? 0 : 1;
            }
            for (int i = 0; i < all.Length && unclaimed > 0; i++)
            {
                string name = all[i].Info.Name;
                if (keys[i] == null && !all[i].IsIgnored && OtherKey(node, name, all) is string key)
                {
                    keys[i] = keys.Contains(key)
                        ? throw At(name, new MismatchException("its key matches another field too"))
                        : key;
                }
            }
            return keys;
        }

        /// <summary>Finds the key that spells a name in another naming convention.</summary>
        private static string? OtherKey(JsonElement node, string name, Member[] all)
        {
            string folded = InstanceField.Fold(name);
            string? found = null;
            foreach (string key in node.EnumerateObject().Select(one => one.Name))
            {
                if (InstanceField.Fold(key) == folded && all.All(one => one.Info.Name != key))
                {
                    found = found == null || found == key
                        ? key
                        : throw At(name, new MismatchException("several keys match its name"));
                }
            }
            return found;
        }

        private static void Copy(JsonElement node, Utf8JsonWriter? writer)
        {
            if (writer != null)
            {
                node.WriteTo(writer);
            }
        }

        private static Member[] MembersOf(JsonTypeInfo type) => type.Properties
            .Where(one => !one.IsExtensionData)
            .Select(one => MemberOf(one, type)).ToArray();

        private static Member MemberOf(JsonPropertyInfo property, JsonTypeInfo owner)
        {
            bool isIgnored = property.Get == null && property.Set == null;
            if (IsOptional(property))
            {
                return new Member(property, isIgnored, IsNullable: true, Default: null);
            }
            var declared = new Declaration(property, owner);
            return new Member(property, isIgnored, declared.IsNullable, declared.Default);
        }

        /// <summary>A property is optional if the serializer omits its default value.</summary>
        [UnconditionalSuppressMessage(
            "Trimming", "IL2072", Justification = "A value type needs no constructor.")]
        private static bool IsOptional(JsonPropertyInfo property)
        {
            Type type = property.PropertyType;
            if (property.Get == null || Nullable.GetUnderlyingType(type) != null
                || (property.Set == null && property.Options.IgnoreReadOnlyProperties))
            {
                return true;
            }
            object? zero = type.IsValueType ? RuntimeHelpers.GetUninitializedObject(type) : null;
            return property.ShouldSerialize == null
                ? type.IsValueType && property.Options.DefaultIgnoreCondition
                    == JsonIgnoreCondition.WhenWritingDefault
                : Omits(property, zero);
        }

        private static bool Omits(JsonPropertyInfo property, object? value)
        {
            try
            {
                return !property.ShouldSerialize!(null!, value);
            }
            catch (NullReferenceException)
            {
                // The application's condition depends on the other properties.
                return true;
            }
        }

        /// <summary>A property. Its key may be missing if it is nullable or has a
        /// default.</summary>
        private sealed record Member(
            JsonPropertyInfo Info, bool IsIgnored, bool IsNullable, object? Default);
    }
}
#endif

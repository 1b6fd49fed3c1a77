#if NET8_0_OR_GREATER
using System;
using System.Linq;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Kimberlite.Client
{
    /// <summary>Rejects JSON that the serializer would complete with defaults. It uses only the
    /// serializer's metadata, which survives trimming.</summary>
    internal static class JsonShape
    {
        internal static void Check(JsonElement node, Type type, JsonSerializerOptions options)
        {
            Type? underlying = Nullable.GetUnderlyingType(type);
            if (node.ValueKind == JsonValueKind.Null)
            {
                Require(underlying != null, "a required value is null");
                return;
            }
            JsonTypeInfo info = options.GetTypeInfo(underlying ?? type);
            if (info.Kind == JsonTypeInfoKind.Object)
            {
                CheckProperties(node, Derived(node, info));
            }
            else if (info.Kind != JsonTypeInfoKind.None)
            {
                Type itemType = ItemType(info.Type);
                var items = info.Kind == JsonTypeInfoKind.Enumerable
                    ? node.EnumerateArray()
                    : node.EnumerateObject().Select(member => member.Value);
                foreach (JsonElement item in items)
                {
                    Check(item, itemType, options);
                }
            }
            else if (info.Type == typeof(DateTimeOffset) || info.Type == typeof(DateTime))
            {
                Require(node.GetDateTime().Kind != DateTimeKind.Unspecified, "it has no time zone");
            }
            else if (info.Type.IsEnum)
            {
                Require(node.ValueKind == JsonValueKind.String, "an enum must be a string");
            }
        }

        private static void CheckProperties(JsonElement node, JsonTypeInfo type)
        {
            foreach (JsonPropertyInfo property in type.Properties.Where(IsStored))
            {
                bool present = node.TryGetProperty(property.Name, out JsonElement member)
                    && member.ValueKind != JsonValueKind.Null;
                try
                {
                    Require(present || IsOptional(property), "a required value is missing or null");
                    if (present && property.CustomConverter == null)
                    {
                        Check(member, property.PropertyType, type.Options);
                    }
                }
                catch (MismatchException e)
                {
                    throw new MismatchException($"{property.Name}: {e.Message}");
                }
            }
        }

        private static bool IsStored(JsonPropertyInfo property) =>
            property.Get != null && !property.IsExtensionData;

        private static bool IsOptional(JsonPropertyInfo property) =>
            property.PropertyType.IsValueType
                ? Nullable.GetUnderlyingType(property.PropertyType) != null
                : property.ShouldSerialize?.Invoke(null!, null) == false;

        private static JsonTypeInfo Derived(JsonElement node, JsonTypeInfo type) =>
            type.PolymorphismOptions is JsonPolymorphismOptions known
            && node.TryGetProperty(known.TypeDiscriminatorPropertyName, out JsonElement tag)
                ? type.Options.GetTypeInfo(known.DerivedTypes
                    .First(one => one.TypeDiscriminator?.ToString() == tag.ToString()).DerivedType)
                : type;

        private static Type ItemType(Type? collection) =>
            collection == null
                ? throw new MismatchException("a collection must be an array or a generic type")
                : collection.GetElementType()
                    ?? collection.GenericTypeArguments.LastOrDefault()
                    ?? ItemType(collection.BaseType);

        private static void Require(bool condition, string problem)
        {
            if (!condition)
            {
                throw new MismatchException(problem);
            }
        }
    }
}
#endif

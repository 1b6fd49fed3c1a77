#if NET8_0_OR_GREATER
using System;
using System.Collections;
using System.Collections.Generic;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Linq;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Kimberlite.Client
{
    /// <summary>Stores events with System.Text.Json, and rejects missing or changed
    /// values.</summary>
    /// <remarks>A property is required unless it is nullable, has a default, or is ignored
    /// <c>WhenWritingNull</c> or <c>WhenWritingDefault</c>. A default is that of a constructor
    /// parameter, a <c>DefaultValue</c> attribute, or a constant initial value other than zero and
    /// the empty string. Unless the options have other converters, decimals and enums are strings,
    /// and times need an offset. A property also reads a key that differs only in ASCII case,
    /// underscores and hyphens.</remarks>
    public sealed class JsonEventFormat : IEventFormat
    {
        private const string UseContext = "Use FromContext with trimming or native AOT.";

        private readonly JsonSerializerOptions options;
        private readonly JsonSerializerOptions withSetters;
        private readonly JsonShape shape = new();
        private readonly ValueComparer comparer;

        private JsonEventFormat(JsonSerializerOptions options, bool reflection)
        {
            options.IncludeFields = true;
            options.Converters.Add(new DecimalAsString());
            options.Converters.Add(new WellFormedString());
            options.MakeReadOnly();
            this.options = options;
            withSetters = new(options)
            {
                TypeInfoResolver = options.TypeInfoResolver!
                    .WithAddedModifier(type => AddSetters(type, reflection)),
            };
            withSetters.MakeReadOnly();
            comparer = new ValueComparer(StoredMembers);
        }

        /// <summary>Uses generated code, which supports trimming and native AOT.</summary>
        /// <param name="context">Lists the events' classes, and provides the options.</param>
        /// <returns>The format.</returns>
        public static JsonEventFormat FromContext(JsonSerializerContext context) =>
            context == null
                ? throw new InvalidArgumentException("context is null")
                : new(new(context.Options), reflection: false);

        /// <summary>Uses reflection, which also sets get-only properties and those with a private
        /// setter.</summary>
        /// <param name="options">The options, whose naming policy also applies to enums. Default:
        /// camel case.</param>
        /// <returns>The format.</returns>
        [RequiresUnreferencedCode(UseContext)]
        [RequiresDynamicCode(UseContext)]
        public static JsonEventFormat FromReflection(JsonSerializerOptions? options = null)
        {
            JsonSerializerOptions own = options == null
                ? new() { PropertyNamingPolicy = JsonNamingPolicy.CamelCase }
                : new(options);
            own.Converters.Add(
                new JsonStringEnumConverter(own.PropertyNamingPolicy, allowIntegerValues: false));
            own.TypeInfoResolver = (own.TypeInfoResolver ?? new DefaultJsonTypeInfoResolver())
                .WithAddedModifier(OmitNulls);
            return new JsonEventFormat(own, reflection: true);
        }

        /// <inheritdoc/>
        public byte[] Write(object value) => RoundTrip(value).Data;

        /// <inheritdoc/>
        public object Read(ReadOnlyMemory<byte> data, Type type)
        {
            JsonTypeInfo info = withSetters.GetTypeInfo(type);
            data = shape.Normalize(data, info);
            try
            {
                return JsonSerializer.Deserialize(data.Span, info)!;
            }
            catch (Exception e) when (MismatchException.IsAboutValue(e))
            {
                if (ReadWithoutSetters(data.Span, type) is object value)
                {
                    return value;
                }
                shape.Locate(data, info);
                throw;
            }
        }

        /// <summary>Serializes a value, and verifies that it is read back unchanged.</summary>
        internal (byte[] Data, object Decoded) RoundTrip(object value)
        {
            byte[] data = Serialize(value, options.GetTypeInfo(value.GetType()), depth: 0);
            object decoded = Read(data, value.GetType());
            comparer.Check(value, decoded);
            return (data, decoded);
        }

        /// <summary>After a failure, serializes each part, so that the error has its
        /// path.</summary>
        private static byte[] Serialize(object? value, JsonTypeInfo type, int depth)
        {
            // This limit ends the search in a cycle.
            const int MaxPathLength = 16;
            Exception failure;
            try
            {
                return JsonSerializer.SerializeToUtf8Bytes(value, type);
            }
            catch (Exception e) when (MismatchException.IsAboutValue(e))
            {
                failure = e;
            }
            if (value != null && depth < MaxPathLength)
            {
                foreach (var (step, get, partType) in Parts(value, type))
                {
                    try
                    {
                        Serialize(get(), partType, depth + 1);
                    }
                    catch (Exception e) when (MismatchException.IsAboutValue(e))
                    {
                        throw MismatchException.At(step, e);
                    }
                }
            }
            throw new MismatchException(MismatchException.Describe(failure));
        }

        private static IEnumerable<(string Step, Func<object?> Get, JsonTypeInfo Type)> Parts(
            object value, JsonTypeInfo type)
        {
            if (type.Kind == JsonTypeInfoKind.Object || value is not IEnumerable items)
            {
                bool derived = Nullable.GetUnderlyingType(type.Type) != null
                    || type.PolymorphismOptions?.DerivedTypes
                        .Any(one => one.DerivedType == value.GetType()) == true;
                type = derived ? type.Options.GetTypeInfo(value.GetType()) : type;
                return type.Properties.Where(one => one.Get != null).Select(one => (
                    one.Name,
                    new Func<object?>(() => one.Get!(value)),
                    JsonShape.TypeOf(one, type)));
            }
            bool keyed = type.Kind == JsonTypeInfoKind.Dictionary;
            IEnumerable? values = keyed ? (value as IDictionary)?.Values : items;
            return ((type.Kind == JsonTypeInfoKind.None ? null : values) ?? Array.Empty<object>())
                .Cast<object?>().Select((item, i) => (
                    MismatchException.Item(keyed, i),
                    new Func<object?>(() => item),
                    type.Options.GetTypeInfo(JsonShape.ItemType(type.Type))));
        }

        /// <summary>A read-only property can be a constant that the serializer cannot read. The
        /// result is right if it has the stored JSON; otherwise this returns null.</summary>
        private object? ReadWithoutSetters(ReadOnlySpan<byte> data, Type type)
        {
            try
            {
                JsonTypeInfo info = options.GetTypeInfo(type);
                object? value = JsonSerializer.Deserialize(data, info);
                return data.SequenceEqual(JsonSerializer.SerializeToUtf8Bytes(value, info))
                    ? value
                    : null;
            }
            catch (Exception e) when (MismatchException.IsAboutValue(e))
            {
                return null;
            }
        }

        private ValueComparer.Getter[]? StoredMembers(Type type)
        {
            try
            {
                JsonTypeInfo info = options.GetTypeInfo(type);
                return info.Kind != JsonTypeInfoKind.Object ? null : info.Properties
                    .Where(one => one.Get != null)
                    .Select(one => new ValueComparer.Getter(one.Name, one.Get!)).ToArray();
            }
            catch (Exception e) when (e is NotSupportedException or InvalidOperationException)
            {
                // The type of a private field need not be serializable.
                return null;
            }
        }

        /// <summary>The serializer writes a property that it cannot set, and silently skips it when
        /// reading. The added setter assigns it by reflection, or else fails if the stored value
        /// differs. A constructor parameter takes precedence over a setter.</summary>
        private static void AddSetters(JsonTypeInfo type, bool reflection)
        {
            List<InstanceField>? fields = null;
            foreach (JsonPropertyInfo property in type.Properties
                .Where(one => one.Get != null && one.Set == null && !one.IsExtensionData))
            {
                InstanceField? field = (fields ??= InstanceField.Of(type.Type)).Find(one =>
                    property.AttributeProvider is MemberInfo member
                        ? member.Name == one.Member.Name
                        : InstanceField.Fold(property.Name) == InstanceField.Fold(
                            one.Member.GetCustomAttribute<JsonPropertyNameAttribute>()?.Name
                                ?? one.Member.Name));
                Action<object, object?>? assign = field switch
                {
                    { Property: { CanWrite: true } own } => own.SetValue,
                    { IsPublic: true } => field.Info.SetValue,
                    _ => null,
                };
                // Other properties are computed, or cache a computed value.
                if (assign == null && field?.Info.IsInitOnly != true)
                {
                    continue;
                }
                assign = reflection ? assign : null;
                byte[] Json(object? value) =>
                    JsonSerializer.SerializeToUtf8Bytes(value, JsonShape.TypeOf(property, type));
                property.Set = (owner, value) =>
                {
                    // An equal initial value stays, because it can be of a derived class.
                    if ((assign != null && property.PropertyType.IsSealed)
                        || !Json(property.Get!(owner)).AsSpan().SequenceEqual(Json(value)))
                    {
                        (assign ?? throw MismatchException.At(property.Name, new MismatchException(
                            "it cannot be set; add a setter or a constructor parameter")))
                            .Invoke(owner, value);
                    }
                };
            }
        }

        /// <summary>A null is written only if a missing key would mean another value.</summary>
        private static void OmitNulls(JsonTypeInfo type)
        {
            foreach (JsonPropertyInfo property in type.Properties)
            {
                if (new Declaration(property, type) is { IsNullable: true, Default: null })
                {
                    property.ShouldSerialize ??= (_, value) => value != null;
                }
            }
        }

        /// <summary>Tells queries the names with which this format stores the enums in a
        /// class.</summary>
        internal void NoteEnums(Type type) => NoteEnums(() => options.GetTypeInfo(type), new());

        private static void NoteEnums(Func<JsonTypeInfo> describe, HashSet<Type> seen)
        {
            try
            {
                JsonTypeInfo type = describe();
                Type plain = Nullable.GetUnderlyingType(type.Type) ?? type.Type;
                if (plain.IsEnum)
                {
                    EnumNames.Of(plain).Add(type);
                }
                else if (seen.Add(type.Type))
                {
                    IEnumerable<Type> parts =
                        type.Kind is JsonTypeInfoKind.Enumerable or JsonTypeInfoKind.Dictionary
                        ? new[] { JsonShape.ItemType(type.Type) }
                        : type.PolymorphismOptions?.DerivedTypes.Select(one => one.DerivedType)
                            ?? new[] { plain };
                    parts.ToList().ForEach(
                        part => NoteEnums(() => type.Options.GetTypeInfo(part), seen));
                    type.Properties.ToList().ForEach(
                        property => NoteEnums(() => JsonShape.TypeOf(property, type), seen));
                }
            }
            catch (Exception e) when (MismatchException.IsAboutValue(e))
            {
                // Encoding and decoding report a type that the serializer does not support.
            }
        }

        /// <summary>Other languages would round a JSON number.</summary>
        private sealed class DecimalAsString : JsonConverter<decimal>
        {
            public override decimal Read(
                ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options)
            {
                string text = reader.GetString()!;
                var value = decimal.Parse(text, NumberStyles.Float, CultureInfo.InvariantCulture);
                return Digits(text) == Digits(value.ToString(CultureInfo.InvariantCulture))
                    ? value
                    : throw new MismatchException("a value has too many digits for a decimal");
            }

            public override void Write(
                Utf8JsonWriter writer, decimal value, JsonSerializerOptions options) =>
                writer.WriteStringValue(value.ToString(CultureInfo.InvariantCulture));

            private static string Digits(string number) =>
                string.Concat(number.Split('e', 'E')[0].Where(char.IsAsciiDigit)).Trim('0');
        }

        /// <summary>The serializer would replace a lone surrogate silently.</summary>
        private sealed class WellFormedString : JsonConverter<string>
        {
            public override string? Read(
                ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
                reader.GetString();

            public override string ReadAsPropertyName(
                ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
                reader.GetString()!;

            public override void Write(
                Utf8JsonWriter writer, string value, JsonSerializerOptions options) =>
                writer.WriteStringValue(Text.Utf8(value, "a string"));

            public override void WriteAsPropertyName(
                Utf8JsonWriter writer, string value, JsonSerializerOptions options) =>
                writer.WritePropertyName(Text.Utf8(value, "a key"));
        }
    }
}
#endif

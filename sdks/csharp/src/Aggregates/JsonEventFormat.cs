#if NET8_0_OR_GREATER
using System;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Linq;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Kimberlite.Client
{
    /// <summary>Stores events with System.Text.Json, and rejects missing values.</summary>
    /// <remarks>A property is required unless it is a nullable value type, or is ignored
    /// <c>WhenWritingNull</c>. <see cref="FromReflection"/> also recognizes nullable reference
    /// types. Decimals and enums are strings, and times need an offset.</remarks>
    public sealed class JsonEventFormat : IEventFormat
    {
        private const string UseContext = "Use FromContext with trimming or native AOT.";

        private readonly JsonSerializerOptions options;

        private JsonEventFormat(JsonSerializerOptions options)
        {
            options.IncludeFields = true;
            options.Converters.Add(new DecimalAsString());
            options.Converters.Add(new WellFormedString());
            options.MakeReadOnly();
            this.options = options;
        }

        /// <summary>Uses generated code, which supports trimming and native AOT.</summary>
        /// <param name="context">Lists the events' classes, and provides the options.</param>
        /// <returns>The format.</returns>
        public static JsonEventFormat FromContext(JsonSerializerContext context) =>
            new(new(context?.Options ?? throw new InvalidArgumentException("context is null")));

        /// <summary>Uses reflection.</summary>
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
                .WithAddedModifier(OmitNullReferences);
            return new JsonEventFormat(own);
        }

        /// <inheritdoc/>
        public byte[] Write(object value)
        {
            JsonTypeInfo type = options.GetTypeInfo(value.GetType());
            byte[] data = JsonSerializer.SerializeToUtf8Bytes(value, type);
            // The serializer writes properties that it cannot set, and skips them when reading.
            byte[] again = JsonSerializer.SerializeToUtf8Bytes(Read(data, type.Type), type);
            return data.AsSpan().SequenceEqual(again)
                ? data
                : throw new MismatchException(
                    "a property changes when it is read; give it a public setter or a parameter");
        }

        /// <inheritdoc/>
        public object Read(ReadOnlyMemory<byte> data, Type type)
        {
            using JsonDocument document = JsonDocument.Parse(data);
            JsonShape.Check(document.RootElement, type, options);
            return JsonSerializer.Deserialize(data.Span, options.GetTypeInfo(type))!;
        }

        private static void OmitNullReferences(JsonTypeInfo type)
        {
            var annotations = new NullabilityInfoContext();
            foreach (JsonPropertyInfo property in type.Properties)
            {
                NullabilityInfo? declared = property.AttributeProvider switch
                {
                    PropertyInfo member => annotations.Create(member),
                    FieldInfo member => annotations.Create(member),
                    _ => null,
                };
                if (declared?.ReadState == NullabilityState.Nullable)
                {
                    property.ShouldSerialize ??= (_, value) => value != null;
                }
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

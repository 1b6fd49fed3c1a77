using System;
using System.Collections.Generic;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Threading.Tasks;
using Kimberlite.Client.Testing;

namespace Kimberlite.Client.Tests
{
    /// <summary>Records as events, with reflection and with generated code.</summary>
    public sealed partial class EventCodecTests
    {
        internal static readonly EventCodec<object> Reflected =
            Codec(JsonEventFormat.FromReflection());

        private static readonly EventCodec<object>[] Codecs =
        {
            Reflected, Codec(JsonEventFormat.FromContext(Generated.Default)),
        };

        internal enum Tier { basic, gold }

        internal record Owner(string Name, List<string> Tags);

        internal record Opened(
            Guid Id, DateTimeOffset At, decimal Limit, Tier Tier, Owner Owner, bool Active);

        internal record Deposited(
            long Amount,
            [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
            string? Note = null);

        internal record DepositedV1(long Euros);

        internal record DepositedV2(long Cents);

        internal record Closed([property: JsonIgnore] int Ignored);

        [JsonDerivedType(typeof(Card), "card")]
        internal record Payment;

        internal record Card(decimal Fee) : Payment;

        internal record Nested(Dictionary<string, Payment[]> Named, int? Count);

        private record Annotated(string? Note);

        private sealed class Unsettable
        {
            internal int Amount { get; set; }
        }

        [JsonSourceGenerationOptions(
            PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, UseStringEnumConverter = true)]
        [JsonSerializable(typeof(Opened)), JsonSerializable(typeof(Closed))]
        [JsonSerializable(typeof(Deposited)), JsonSerializable(typeof(Nested))]
        [JsonSerializable(typeof(DepositedV1)), JsonSerializable(typeof(DepositedV2))]
        internal sealed partial class Generated : JsonSerializerContext
        {
        }

        private static EventCodec<object> Codec(IEventFormat format) =>
            new EventCodec<object>(format)
                .WithType<Opened>("opened")
                .WithType<Deposited>("deposited")
                .WithType<Closed>("closed")
                .WithType<Nested>("nested")
                .WithUpcaster<DepositedV1>("deposited.v1", old => new Deposited(100 * old.Euros))
                .WithUpcaster<DepositedV2>("deposited.v2", old => new Deposited(old.Cents))
                .WithIgnored("viewed");

        private static Event Stored(string? type, string data) =>
            TestEvents.Recorded(new NewEvent(data, type), offset: 7);

        private static T Rejected<T>(Action call)
            where T : KimberliteException
        {
            T failure = Check.Throws<T>(call);
            Check.Equal("INVALID_ARGUMENT", failure.ErrorName);
            Check.True(!failure.ToString().Contains("SECRET"), "the error contains data");
            return failure;
        }

        private static void RunCase(EventCodec<object> codec, JsonNode test)
        {
            Event stored = Stored((string?)test["type"], (string)test["data"]!);
            if ((string?)test["error"] is string reason)
            {
                var error = Rejected<EventDecodeException>(() => codec.Decode(stored));
                Check.Equal(reason, JsonNamingPolicy.SnakeCaseLower.ConvertName($"{error.Reason}"));
                Check.Equal((7L, stored.Type), (error.Offset, error.EventType));
                return;
            }
            JsonObject? actual = null;
            if (codec.Decode(stored) is object value)
            {
                NewEvent again = codec.Encode(value);
                JsonNode data = JsonNode.Parse(again.Text)!;
                if (data["at"] is JsonNode time)
                {
                    data["at"] = $"{((DateTimeOffset)time).UtcDateTime:yyyy-MM-ddTHH:mm:ss.fff}Z";
                }
                actual = new JsonObject { ["type"] = again.Type, ["data"] = data };
            }
            Check.True(JsonNode.DeepEquals(test["decoded"], actual), $"{test["name"]}: {actual}");
        }

        /// <summary>The codec gives the results that all SDKs share.</summary>
        [Test]
        public async Task PassesTheSharedCases()
        {
            using var file = GetType().Assembly.GetManifestResourceStream("typed-events.json")!;
            foreach (JsonNode? test in (await JsonNode.ParseAsync(file))!["cases"]!.AsArray())
            {
                Array.ForEach(Codecs, codec => RunCase(codec, test!));
            }
        }

        /// <summary>Values are checked at any depth, and decimals are never rounded.</summary>
        [Test]
        public Task KeepsValuesExact()
        {
            const string Item = "{\"$type\":\"card\",\"fee\":\"1.50\"}";
            const string Json = "{\"named\":{\"SECRET\":[" + Item + "]},\"count\":1}";
            string[] mistakes = { "null", Item.Replace("fee", "f"), Item.Replace("50", "5e-40") };
            foreach (EventCodec<object> codec in Codecs)
            {
                Check.Equal(Json, codec.Encode(codec.Decode(Stored("nested", Json))!).Text);
                codec.Encode(new Nested(new(), null));
                foreach (string wrong in mistakes)
                {
                    Event stored = Stored("nested", Json.Replace(Item, wrong));
                    Rejected<EventDecodeException>(() => codec.Decode(stored));
                }
            }
            Check.Equal("{}", Reflected.WithType<Annotated>("a").Encode(new Annotated(null)).Text);
            return Task.CompletedTask;
        }

        /// <summary>Values that would lose data, and conflicting types, are rejected.</summary>
        [Test]
        public Task RejectsMistakes()
        {
            Action[] mistakes =
            {
                () => Reflected.Encode(null!),
                () => Reflected.Encode(new DepositedV1(1)),
                () => Reflected.Encode(new Deposited(1, "SECRET\ud800")),
                () => Reflected.Encode(new Nested(null!, 1)),
                () => Reflected.WithType<Unsettable>("u").Encode(new Unsettable { Amount = 1 }),
                () => Reflected.WithType<Closed>("again"),
                () => Reflected.WithType<Owner>(""),
                () => Reflected.WithIgnored("closed"),
            };
            Array.ForEach(mistakes, mistake => Rejected<InvalidArgumentException>(mistake));
            Check.Equal(null, Reflected.WithIgnoreUnknown().Decode(Stored("other", "")));
            return Task.CompletedTask;
        }
    }
}

using System;
using System.Collections.Generic;
using System.ComponentModel;
using System.Linq;
using System.Runtime.Serialization;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Threading.Tasks;
using Kimberlite.Client.Testing;

namespace Kimberlite.Client.Tests
{
    /// <summary>Which keys may be missing, and how queries find what a codec stored.</summary>
    public sealed partial class StoredValueTests
    {
        private static readonly IEventFormat[] Formats =
        {
            JsonEventFormat.FromReflection(), JsonEventFormat.FromContext(StoredContext.Default),
        };

        internal enum Tier { basic, gold }

        private enum Stage { Open, InReview, [EnumMember(Value = "settled")] Paid }

        [Flags]
        private enum Rights { None = 0, ReadAll = 1, Write = 2 }

        private enum Twins { Ab, AB }

        private enum Triage { Routine, Urgent }

        private enum Grade { First, Second }

        private enum Ward { North, South }

        [JsonConverter(typeof(Reversing<Shift>))]
        private enum Shift { Early, Late }

        internal record Payer(string Name, int Share, string? Phone, int Rank = 1);

        internal record Billed(
            string Patient, long Debt, bool Insured, Payer Payer, List<Payer> Others, string? Note,
            int? Discount, string Currency = "EUR", int Reminders = 3, int? Priority = 5);

        internal sealed class BilledClass
        {
            public string Patient { get; set; } = "";

            public long Debt { get; set; }

            public bool Insured { get; set; }

            public Payer Payer { get; set; } = null!;

            public List<Payer> Others { get; set; } = new();

            public string? Note { get; set; }

            public int? Discount { get; set; }

            public string Currency { get; set; } = "EUR";

            public int Reminders { get; set; } = 3;

            public int? Priority { get; set; } = 5;
        }

        internal sealed class Marked
        {
            [DefaultValue(0)]
            public long Debt { get; init; }

            [DefaultValue(Tier.gold)]
            public Tier Tier { get; init; }
        }

        internal record Zeros(long Debt = 0, Guid Id = default, Tier? Tier = Tier.gold);

        private sealed class Identified
        {
            public string Id { get; set; } = Guid.NewGuid().ToString();
        }

        internal record Sampled(
            Tier Tier, Guid Uuid, DateTimeOffset At, DateOnly Day, TimeOnly Clock, TimeSpan Wait,
            decimal Price, bool Active, long Count, double Ratio, string Label, byte[] Raw);

        private record Holder<T>(T Value);

        [JsonSourceGenerationOptions(
            PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, UseStringEnumConverter = true)]
        [JsonSerializable(typeof(Billed)), JsonSerializable(typeof(BilledClass))]
        [JsonSerializable(typeof(Marked)), JsonSerializable(typeof(Zeros))]
        [JsonSerializable(typeof(Sampled))]
        internal sealed partial class StoredContext : JsonSerializerContext
        {
        }

        /// <summary>Writes names that no naming policy has.</summary>
        private sealed class Reversing<T> : JsonConverter<T>
            where T : struct, Enum
        {
            public override T Read(
                ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
                Enum.Parse<T>(string.Concat(reader.GetString()!.Reverse()));

            public override void Write(
                Utf8JsonWriter writer, T value, JsonSerializerOptions options) =>
                writer.WriteStringValue(string.Concat(value.ToString().Reverse()));
        }

        private sealed class Initials : JsonConverter<Triage>
        {
            public Initials() => WasCreated = true;

            internal static bool WasCreated { get; private set; }

            public override Triage Read(
                ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
                throw new NotSupportedException();

            public override void Write(
                Utf8JsonWriter writer, Triage value, JsonSerializerOptions options) =>
                writer.WriteStringValue(value.ToString()[..1]);
        }

        /// <summary>Counts from 1.</summary>
        private sealed class Shifting : JsonConverter<Grade>
        {
            public override Grade Read(
                ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
                (Grade)(reader.GetInt32() - 1);

            public override void Write(
                Utf8JsonWriter writer, Grade value, JsonSerializerOptions options) =>
                writer.WriteNumberValue((int)value + 1);
        }

        private sealed class Prefixing : JsonNamingPolicy
        {
            private readonly string prefix;

            internal Prefixing(string prefix) => this.prefix = prefix;

            public override string ConvertName(string name) => prefix + name;
        }

        private static EventCodec<T> Codec<T>(IEventFormat format)
            where T : class => new EventCodec<T>(format).WithType<T>("t");

        private static T Decode<T>(IEventFormat format, string data)
            where T : class =>
            Codec<T>(format).Decode(TestEvents.Recorded(new NewEvent(data, "t")))!;

        private static JsonNode Fixture(string key)
        {
            using var file = typeof(Tier).Assembly.GetManifestResourceStream("typed-events.json")!;
            return JsonNode.Parse(file)![key]!;
        }

        private static async Task<KimberliteClient> SamplesAsync(IEnumerable<string> events)
        {
            KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            StreamId stream = await client.CreateStreamAsync("samples", DataClass.NonPhi);
            await client.AppendAsync(stream, events.ToArray());
            return client;
        }

        private static void RunOptionalCase<T>(IEventFormat format, JsonNode test)
            where T : class
        {
            string data = (string)test["data"]!;
            if ((string?)test["field"] is string field)
            {
                var error = Check.Throws<EventDecodeException>(() => Decode<T>(format, data));
                Check.Equal(ErrorReason.InvalidData, error.Reason);
                Check.Contains($"{field}: ", error.Detail);
                Check.True(!error.ToString().Contains("SECRET"), "the error contains data");
                return;
            }
            T value = Decode<T>(format, data);
            T again = Decode<T>(format, Codec<T>(format).Encode(value).Text);
            foreach (T one in new[] { value, again })
            {
                JsonNode? actual = JsonSerializer.SerializeToNode(
                    one, new JsonSerializerOptions(JsonSerializerDefaults.Web));
                Check.True(
                    JsonNode.DeepEquals(test["decoded"], actual), $"{test["name"]}: {actual}");
            }
        }

        /// <summary>Records and classes follow the rule that all SDKs share.</summary>
        [Test]
        public Task PassesTheSharedOptionalCases()
        {
            foreach (JsonNode? test in Fixture("optional_fields")["cases"]!.AsArray())
            {
                Array.ForEach(Formats, format => RunOptionalCase<Billed>(format, test!));
                Array.ForEach(Formats, format => RunOptionalCase<BilledClass>(format, test!));
            }
            return Task.CompletedTask;
        }

        /// <summary>Zero can be declared as a default, and a generated value is none.</summary>
        [Test]
        public Task DefaultsAreConstants()
        {
            foreach (IEventFormat format in Formats)
            {
                Marked marked = Decode<Marked>(format, "{}");
                Check.Equal((0L, Tier.gold), (marked.Debt, marked.Tier));
                Check.Equal(new Zeros(), Decode<Zeros>(format, "{}"));
            }
            Check.Throws<EventDecodeException>(() => Decode<Identified>(Formats[0], "{}"));
            return Task.CompletedTask;
        }

        /// <summary>A parameter finds each stored value, and a row reads it.</summary>
        [Test]
        public async Task PassesTheSharedStoredValues()
        {
            JsonNode shared = Fixture("stored_values");
            foreach (IEventFormat format in Formats)
            {
                Sampled[] values = shared["events"]!.AsArray()
                    .Select(data => Decode<Sampled>(format, (string)data!)).ToArray();
                await using KimberliteClient client = await SamplesAsync(
                    values.Select(value => Codec<Sampled>(format).Encode(value).Text));
                var keys = new HashSet<string>();
                async Task Field<T>(string key, Func<Sampled, T> get)
                {
                    string Sql(string name) => ((string)shared[name]!).Replace("KEY", key);
                    for (long id = 0; id < 2; id++)
                    {
                        object?[] value = { get(values[id]) };
                        Check.Same(new[] { id }, await client.QueryAsync<long>(Sql("find"), value));
                        Check.Same(
                            new[] { 1 - id }, await client.QueryAsync<long>(Sql("exclude"), value));
                    }
                    static object? Comparable(T value) =>
                        value is byte[] bytes ? Convert.ToHexString(bytes) : value;
                    string read = Sql(typeof(T) == typeof(byte[]) ? "read_bytes" : "read");
                    QueryResult<Holder<T>> rows = await client.QueryAsync<Holder<T>>(read);
                    Check.Same(
                        values.Select(get).Select(Comparable),
                        rows.Select(row => Comparable(row.Value)));
                    keys.Add(key);
                }

                await Field("tier", value => value.Tier);
                await Field("uuid", value => value.Uuid);
                await Field("at", value => value.At);
                await Field("day", value => value.Day);
                await Field("clock", value => value.Clock);
                await Field("wait", value => value.Wait);
                await Field("price", value => value.Price);
                await Field("active", value => value.Active);
                await Field("count", value => value.Count);
                await Field("ratio", value => value.Ratio);
                await Field("ratio", value => (float)value.Ratio);
                await Field("label", value => value.Label);
                await Field("raw", value => value.Raw);
                JsonObject first = JsonNode.Parse((string)shared["events"]![0]!)!.AsObject();
                Check.Equal(first.Count, keys.Count);
            }
        }

        /// <summary>The parameter equals each of the forms, and only them; rows read them
        /// all.</summary>
        private static async Task MatchesAsync<T>(T value, string other, params string[] forms)
            where T : struct
        {
            await using KimberliteClient client = await SamplesAsync(
                forms.Append(other).Append("null").Select(json => $"{{\"value\":{json}}}"));
            const string Select = "SELECT data ->> 'value' AS value FROM samples";
            var named = new NamedParameters { ["one"] = 1, ["value"] = (T?)value };
            foreach (string test in new[] { "= :value AND :one", "IN (:value) AND @one" })
            {
                Check.Same(
                    forms.Select(_ => value),
                    await client.QueryAsync<T>($"{Select} WHERE data ->> 'value' {test}", named));
            }
            QueryResult<T?> rest = await client.QueryAsync<T?>(
                $"{Select} WHERE data ->> 'value' IS NOT ?", new object[] { value });
            Check.True(rest.Count == 2 && rest[1] == null, $"{value} excludes other values");
            Check.True(rest[0] is T read && !read.Equals(value), $"{other} is read as {value}");
        }

        private static void Register<T>(JsonConverter converter) => Codec<Holder<T>>(
            JsonEventFormat.FromReflection(new() { Converters = { converter } }));

        /// <summary>An enum equals the name that a codec stores, and its number, which plain
        /// serializers store.</summary>
        [Test]
        public async Task EnumsMatchWhatCodecsStore()
        {
            Codec<Holder<Stage>>(Formats[0]);
            await MatchesAsync(Stage.InReview, "\"open\"", "1", "\"inReview\"");
            Rights both = Rights.ReadAll | Rights.Write;
            string stored = Codec<Holder<Rights>>(Formats[0]).Encode(new(both)).Text[9..^1];
            await MatchesAsync(both, "\"write\"", "3", stored);
            await MatchesAsync(Shift.Late, "\"ylraE\"", "1", "\"etaL\"");
            Register<List<Holder<Ward?>>>(new Reversing<Ward>());
            await MatchesAsync(Ward.South, "\"htroN\"", "1", "\"htuoS\"");
            Register<Ward>(new JsonStringEnumConverter(new Prefixing("x.")));
            await MatchesAsync(Ward.South, "\"x.North\"", "\"htuoS\"", "\"x.South\"");
            Register<Grade>(new Shifting());
            await MatchesAsync(Grade.Second, "1", "2");

            await using KimberliteClient client = await SamplesAsync(new[] { "1" });
            Check.Same(
                new[] { Stage.InReview, Stage.Paid },
                await client.QueryAsync<Stage>("SELECT 'IN_REVIEW' UNION ALL SELECT 'settled'"));
        }

        /// <summary>An enum whose stored form is unknown or ambiguous is rejected, and no class of
        /// the application is instantiated to find it.</summary>
        [Test]
        public async Task EnumsAreNotGuessed()
        {
            await using KimberliteClient client = await SamplesAsync(new[] { "1" });
            Register<Twins>(new JsonStringEnumConverter(JsonNamingPolicy.KebabCaseLower));
            foreach (object value in new object[] { Triage.Urgent, Twins.AB })
            {
                InvalidArgumentException e = await Check.ThrowsAsync<InvalidArgumentException>(
                    () => client.QueryAsync<long>("SELECT ?", new[] { value }));
                Check.True(e.Message.Contains("(int)value"), e.Message);
            }
            Check.True(!Initials.WasCreated, "a converter was created");
        }

        /// <summary>A TimeSpan equals the notations of all SDKs.</summary>
        [Test]
        public async Task DurationsMatchEveryNotation()
        {
            await MatchesAsync(
                TimeSpan.FromHours(49.5), "\"PT0S\"", "\"2.01:30:00\"", "\"P2DT1H30M\"",
                "\"PT49H30M\"");
            await MatchesAsync(TimeSpan.FromDays(1), "\"01:00:00\"", "\"P1D\"", "\"PT24H\"");
            await MatchesAsync(
                TimeSpan.FromMinutes(-90), "\"PT1H30M\"", "\"-PT1H30M\"", "\"PT-1H-30M\"");
        }

        /// <summary>Stored numbers can be ordered, whereas a name fails the query. The SDK's own
        /// enums match system columns.</summary>
        [Test]
        public async Task OnlyNumbersHaveAnOrder()
        {
            Codec<Holder<Stage>>(Formats[0]);
            string[] events = { "0", "2", "\"open\"" };
            await using KimberliteClient client = await SamplesAsync(events);
            const string Sql = "SELECT id FROM samples WHERE id < ? AND data ->> '$' > ?";
            object[] numbers = { 2, Stage.InReview };
            Check.Same(new[] { 1L }, await client.QueryAsync<long>(Sql, numbers));
            await Check.ThrowsAsync<QueryExecutionException>(
                () => client.QueryAsync<long>(Sql, new object[] { 3, Stage.InReview }));
            Check.Same(new[] { DataClass.NonPhi }, await client.QueryAsync<DataClass>(
                "SELECT data_class FROM _streams WHERE data_class = ?",
                new object[] { DataClass.NonPhi }));
            foreach (string name in new[] { "closed", "open, paid", "" })
            {
                await Check.ThrowsAsync<InvalidArgumentException>(
                    () => client.QueryAsync<Stage>("SELECT ?", new object[] { name }));
            }
        }
    }
}

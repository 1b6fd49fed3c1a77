using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Collections.Immutable;
using System.Linq;
using System.Numerics;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Threading.Tasks;
using System.Xml;
using Kimberlite.Client.Testing;
using Kimberlite.Client.Tests.Shapes;

namespace Kimberlite.Client.Tests
{
    /// <summary>A codec preserves every field, or fails and names it.</summary>
    public sealed class EventFieldTests
    {
        private static readonly IEventFormat Reflected = JsonEventFormat.FromReflection();

        private static readonly IEventFormat Generated =
            JsonEventFormat.FromContext(ShapeContext.Default);

        private static readonly IEventFormat[] Both = { Reflected, Generated };

        private static readonly DateTime Noon = new(2026, 3, 1, 12, 0, 0, DateTimeKind.Utc);

        private static string Encode<T>(IEventFormat format, T value)
            where T : class => new EventCodec<T>(format).WithType<T>("t").Encode(value).Text;

        private static T Decode<T>(IEventFormat format, string data)
            where T : class => new EventCodec<T>(format).WithType<T>("t")
                .Decode(TestEvents.Recorded(new NewEvent(data, "t")))!;

        private static Box<T> Of<T>(T value) => new(value);

        private static void Keeps<T>(IEventFormat format, T value, string data)
            where T : class
        {
            Check.Equal(data, Encode(format, value));
            Check.Equal(data, Encode(format, Decode<T>(format, data)));
        }

        private static void Fails(Action call, string path)
        {
            var error = Check.Throws<KimberliteException>(call);
            Check.Equal("INVALID_ARGUMENT", error.ErrorName);
            Check.Contains($": {path}: ", error.Detail);
            Check.True(!error.ToString().Contains("SECRET"), "the error contains data");
        }

        private static void Rejects<T>(IEventFormat format, T value, string path)
            where T : class => Fails(() => Encode(format, value), path);

        /// <summary>Reflection and generated code store the same members.</summary>
        [Test]
        public Task KeepsOrdinaryClasses()
        {
            foreach (IEventFormat format in Both)
            {
                Keeps(format, new PublicField<int> { Value = 1 }, "{\"value\":1}");
                Keeps(format, new Constructed<int>(1), "{\"value\":1}");
                Keeps(format, Of((1, "a")), "{\"value\":{\"item1\":1,\"item2\":\"a\"}}");
                Keeps(format, Of(Noon), "{\"value\":\"2026-03-01T12:00:00Z\"}");
                Keeps(format, new Stamped(Noon), "{\"at\":1772366400}");
                Keeps(
                    format, Of<Payment>(new Card(2)),
                    "{\"value\":{\"payKind\":\"card\",\"feeRate\":2}}");
                Keeps(
                    format, new Annotated { Dose = 50, Password = "SECRET", Session = "SECRET" },
                    "{\"mg\":50,\"label\":\"50 mg\"}");
                string local = Encode(format, Of(Noon.ToLocalTime()));
                Check.Equal(Noon, Decode<Box<DateTime>>(format, local).Value.ToUniversalTime());
            }
            const string List = "{\"value\":[1,2]}";
            Keeps(Reflected, Of<IReadOnlyList<int>>(new[] { 1, 2 }), List);
            Keeps(Reflected, Of(Enumerable.Range(0, 2).Select(i => i + 1)), List);
            Keeps(Reflected, Of(ImmutableArray.Create(1, 2)), List);
            Keeps(Reflected, Of(new[] { 0f, 1, 2 }.AsMemory(1)), List);
            Keeps(Reflected, Of(JsonNode.Parse("[1, 2]")), List);
            Keeps(Reflected, Of<object>(JsonDocument.Parse("[1, 2]").RootElement), List);
            Keeps(Reflected, Of<JsonNode>(JsonValue.Create(1)), "{\"value\":1}");
            Keeps(Reflected, Of(new byte[] { 0, 1 }.AsMemory(1)), "{\"value\":\"AQ==\"}");
            Keeps(Reflected, new Consent(null), "{\"granted\":null}");
            Keeps(Reflected, Of(Tuple.Create(1)), "{\"value\":{\"item1\":1}}");
            Encode(Reflected, Of(new ConcurrentDictionary<int, int>(
                Enumerable.Range(0, 99).ToDictionary(i => 37 * i))));
            return Task.CompletedTask;
        }

        /// <summary>A value that would change is rejected, whatever its Equals says.</summary>
        [Test]
        public Task NamesTheFieldThatWouldChange()
        {
            var rates = new Dictionary<string, double[]> { ["SECRET"] = new[] { 1, double.NaN } };
            foreach (IEventFormat format in Both)
            {
                Rejects(format, Of<Animal>(new Dog { Breed = "SECRET" }), "value");
                Rejects(format, Of<Payment>(new Cash(1)), "value");
                Rejects(format, Of<Payment>(new Cheque(1)), "value");
                Rejects(format, Of<Payment>(new Card(double.NaN)), "value.feeRate");
                Rejects(format, Of<object>("SECRET"), "value");
                Rejects(format, Of(new DateTime(2026, 3, 1)), "value");
                Rejects(format, new Stamped(Noon.AddTicks(1)), "at");
                Rejects(format, new Internal<int> { Value = 1 }, "Value");
                Rejects(format, Of(new PatientId("SECRET")), "value.text");
                Rejects(format, new Masked { Number = "SECRET" }, "Number");
                Rejects(format, new Encapsulated().Add("SECRET"), "tags");
                Rejects(format, Of(new OwnedList { Owner = "SECRET" }), "value.Owner");
                Rejects(format, Of(rates), "value[*][1]");
            }
            var renamed = new Renamed();
            ((Animal)renamed).Name = "SECRET";
            Rejects(Reflected, renamed, "Name");
            Rejects(Reflected, Of(new Stack<int>(new[] { 1, 2 })), "value[0]");
            Rejects(Reflected, Of(new[] { "", "SECRET\ud800" }), "value[1]");
            Rejects(Reflected, Of(new Dictionary<string, object> { ["SECRET"] = 1 }), "value[*]");
            Rejects(Reflected, Of(new BigInteger(7)), "value.sign");
            Rejects(Reflected, Of(new StringBuilder("SECRET")), "value");
            Rejects(Reflected, Of((Ward)7), "value");
            Rejects(Reflected, Of<IComparable>(1), "value");
            Rejects(Reflected, Of(new Misnamed(1)), "value");
            var cycle = new Node();
            cycle.Next = cycle;
            Rejects(Reflected, cycle, string.Join('.', Enumerable.Repeat("next", 16)));
            return Task.CompletedTask;
        }

        /// <summary>Reflection sets read-only properties. Generated code cannot, and fails in both
        /// directions.</summary>
        [Test]
        public Task NeverSkipsReadOnlyProperties()
        {
            var tagged = new Tagged { Tags = { "a" } };
            string data = Encode(Reflected, tagged);
            Tagged decoded = Decode<Tagged>(Reflected, data);
            Check.Equal((tagged.Id, "a"), (decoded.Id, decoded.Tags.Single()));
            Keeps(Reflected, PrivateSet<int>.Of(1), "{\"value\":1}");
            Rejects(Generated, tagged, "tags");
            Rejects(Generated, PrivateSet<int>.Of(1), "value");
            Fails(() => Decode<Tagged>(Generated, data), "tags");
            Fails(() => Decode<PrivateSet<int>>(Generated, "{\"value\":1}"), "value");
            Fails(() => Decode<Encapsulated>(Reflected, "{\"tags\":[\"SECRET\"]}"), "tags");
            return Task.CompletedTask;
        }

        /// <summary>The application's options apply, and their results are verified too.</summary>
        [Test]
        public Task UsesTheApplicationsOptions()
        {
            var format = JsonEventFormat.FromReflection(new(JsonSerializerDefaults.Web)
            {
                PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
                DictionaryKeyPolicy = JsonNamingPolicy.CamelCase,
                DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault,
                IgnoreReadOnlyProperties = true,
                Converters = { new PatientIdAsText(), new UnixSeconds() },
            });
            Keeps(format, Of(new PatientId("p1")), "{\"value\":\"p1\"}");
            Keeps(format, Of<DateTime?>(Noon), "{\"value\":1772366400}");
            Keeps(format, Of(Ward.IntensiveCare), "{\"value\":\"intensive_care\"}");
            Keeps(format, Of(0), "{}");
            Keeps(format, new Annotated { Dose = 1 }, "{\"mg\":1}");
            Rejects(format, Of(Noon.AddTicks(1)), "value");
            Keeps(format, Of(new Dictionary<string, int> { ["A"] = 1 }), "{\"value\":{\"A\":1}}");
            return Task.CompletedTask;
        }

        private sealed class NewtonsoftFormat : IEventFormat
        {
            public byte[] Write(object value) =>
                Encoding.UTF8.GetBytes(Newtonsoft.Json.JsonConvert.SerializeObject(value));

            public object Read(ReadOnlyMemory<byte> data, Type type) => Newtonsoft.Json.JsonConvert
                .DeserializeObject(Encoding.UTF8.GetString(data.Span), type)!;
        }

        private record Login(string User, [property: Newtonsoft.Json.JsonIgnore] string Password);

        /// <summary>The codec also verifies an application's own format.</summary>
        [Test]
        public Task VerifiesOtherFormats()
        {
            var format = new NewtonsoftFormat();
            Keeps(format, new Login("u", "SECRET"), "{\"User\":\"u\"}");
            Keeps(format, Of(new[] { Of(1.5m) }), "{\"Value\":[{\"Value\":1.5}]}");
            Rejects(format, Of<Animal>(new Dog()), "Value");
            Rejects(format, PrivateSet<int>.Of(1), "Value");
            return Task.CompletedTask;
        }

        /// <summary>The codec reads the names and values of the other languages.</summary>
        [Test]
        public async Task PassesTheSharedCases()
        {
            var snake = new JsonSerializerOptions
            {
                PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
                DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
            };
            using var file = GetType().Assembly.GetManifestResourceStream("typed-fields.json")!;
            foreach (JsonNode? test in (await JsonNode.ParseAsync(file))!["cases"]!.AsArray())
            {
                string data = (string)test!["data"]!;
                object Run(IEventFormat format) => (string?)test["type"] == "admitted"
                    ? Decode<Admitted>(format, data)
                    : Decode<Measured>(format, data);
                JsonNode? expected = test["decoded"];
                if ((string?)expected?["wait_time"] is string wait)
                {
                    expected!["wait_time"] = XmlConvert.ToTimeSpan(wait).ToString();
                }
                if ((string?)expected?["time_of_day"] is string time)
                {
                    expected!["time_of_day"] = TimeOnly.Parse(time).ToString("O");
                }
                foreach (IEventFormat format in Both)
                {
                    if ((string?)test["field"] is string field)
                    {
                        var error = Check.Throws<EventDecodeException>(() => Run(format));
                        Check.Equal(ErrorReason.InvalidData, error.Reason);
                        Check.Contains(field.Replace("_", ""), error.Detail.ToLowerInvariant());
                        Check.True(!error.ToString().Contains("SECRET"), "the error contains data");
                        continue;
                    }
                    JsonNode? actual = JsonSerializer.SerializeToNode(Run(format), snake);
                    Check.True(JsonNode.DeepEquals(expected, actual), $"{test["name"]}: {actual}");
                }
            }
        }

        /// <summary>Another spelling never takes an exact, excluded or ambiguous name.</summary>
        [Test]
        public Task MatchesNames()
        {
            foreach (IEventFormat format in Both)
            {
                Check.Equal(new Twins(null, 1), Decode<Twins>(format, "{\"ab\":1,\"x\":2}"));
                Check.Equal(new Twins(2, 1), Decode<Twins>(format, "{\"ab\":1,\"AB\":2}"));
                Fails(() => Decode<Twins>(format, "{\"AB\":1}"), "ab");
                Annotated dose = Decode<Annotated>(
                    format, "{\"MG\":1,\"label\":\"\",\"Password\":\"x\",\"password\":\"x\"}");
                Check.Equal((1, (string?)null), (dose.Dose, dose.Password));
                const string Paid = "{\"value\":{\"fee_rate\":2,\"pay_kind\":\"card\"}}";
                Check.Equal<Payment>(new Card(2), Decode<Box<Payment>>(format, Paid).Value);
                Fails(() => Decode<Box<Payment>>(format, Paid.Replace("card", "SECRET")), "value");
                Fails(() => Decode<Stamped>(format, "{\"at\":\"SECRET\"}"), "at");
                Fails(
                    () => Decode<Box<Dictionary<string, double[]>>>(
                        format, "{\"Value\":{\"SECRET\":[1,\"SECRET\"]}}"),
                    "value[*][1]");
            }
            Extensible open = Decode<Extensible>(Reflected, "{\"room_number\":1,\"x_y\":2}");
            Check.Equal((1, "x_y"), (open.RoomNumber!.Value, open.Rest!.Keys.Single()));
            return Task.CompletedTask;
        }

        /// <summary>ISO durations are read exactly, or not at all.</summary>
        [Test]
        public Task ReadsDurations()
        {
            static TimeSpan Read(string text) =>
                Decode<Box<TimeSpan>>(Reflected, $"{{\"value\":\"{text}\"}}").Value;
            Check.Equal(TimeSpan.FromMinutes(-90), Read("-PT1H30M"));
            Check.Equal(TimeSpan.FromMinutes(-90), Read("PT-1H-30M"));
            Check.Equal(TimeSpan.FromDays(7), Read("P1W"));
            Check.Equal(TimeSpan.MinValue, Read("-PT922337203685.4775808S"));
            foreach (string text in new[] { "P", "PT", "P1Y", "PT0.00000001S", "P99999999D" })
            {
                Fails(() => Read(text), "value");
            }
            return Task.CompletedTask;
        }

        /// <summary>Events that commit c4f462cc wrote decode as they did there.</summary>
        [Test]
        public Task ReadsReleasedEvents()
        {
            Constants constants = Decode<Constants>(
                Reflected, "{\"kind\":\"constant\",\"pet\":{\"name\":\"\"},\"codes\":[1]}");
            Check.True(constants is { Kind: "constant", Pet: Dog }, "the constants changed");
            object any = Decode<Box<object>>(Reflected, "{\"value\":5}").Value;
            Check.Equal(5, ((JsonElement)any).GetInt32());
            Animal pet = Decode<Box<Animal>>(Reflected, "{\"value\":{\"name\":\"Rex\"}}").Value;
            Check.Equal("Rex", pet.Name);
            Check.Equal(0, Decode<Internal<int>>(Reflected, "{}").Value);
            Check.Equal(
                TimeSpan.FromMinutes(90),
                Decode<Box<TimeSpan>>(Reflected, "{\"value\":\"01:30:00\"}").Value);
            return Task.CompletedTask;
        }
    }
}

using System.Collections.Generic;
using System.Text.Json;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of storing values as JSON.</summary>
    public sealed class JsonTests
    {
        private static readonly JsonSerializerOptions Web =
            new JsonSerializerOptions(JsonSerializerDefaults.Web);

        private static T Stored<T>(T value, JsonSerializerOptions? options = null) =>
            JsonSerializer.Deserialize<T>(JsonSerializer.Serialize(value, options), options)!;

        private static void StaysEqual<T>(T value)
        {
            Check.Equal(value, Stored(value));
            Check.Equal(value, Stored(value, Web));
            string json = Newtonsoft.Json.JsonConvert.SerializeObject(value);
            Check.Equal(value, Newtonsoft.Json.JsonConvert.DeserializeObject<T>(json));
        }

        private static void KeepsItsProperties<T>(T value) => Check.Equal(
            JsonSerializer.Serialize(value), JsonSerializer.Serialize(Stored(value, Web)));

        /// <summary>Equality ignores whether a result is a repeat, but JSON keeps it.</summary>
        [Test]
        public async Task RepeatedSurvives()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            NewEvent[] events = { new NewEvent(new byte[] { 1 }, "paid", "s", "payment-1") };
            var options = new AppendOptions { Idempotent = true };
            foreach (bool? expected in new[] { false, true })
            {
                AppendResult result = await client.AppendWithAsync(stream, events, options);
                Check.Equal(expected, Stored(result).Repeated);
            }

            Check.Equal(true, Stored(new TransactResult { Repeated = true }).Repeated);
        }

        /// <summary>JSON keeps an event's origin.</summary>
        [Test]
        public async Task OriginsSurvive()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.ActingFor("ann", "care").AppendAsync(stream, "a");
            Event read = (await client.ReadWithAsync(stream, new() { Backwards = true }))[0];
            Event copy = Stored(read);
            Check.Equal(("events", "ann", "care"), (copy.Stream, copy.ActingFor, copy.Purpose));
            Check.Equal((read.Identity, read.NextPlace), (copy.Identity, copy.NextPlace));
            string json = Newtonsoft.Json.JsonConvert.SerializeObject(read);
            Check.Equal(true, json.Contains("\"ActingFor\":\"ann\""));
            Check.Equal(null, Stored((await client.ReadAsync(stream))[0]).Identity);
        }

        /// <summary>Ids, keys, places and results are unchanged after a round trip, and their
        /// stored JSON is readable.</summary>
        [Test]
        public async Task ValuesSurvive()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            NewEvent full = new NewEvent(new byte[] { 0, 255 }, "é", "s", "id")
                .WithTimeNs(-1).WithMetadata("{}");
            StaysEqual(await client.AppendAsync(stream, new[] { "plain", full }));
            StaysEqual(stream);
            StaysEqual(new AppendKey(long.MaxValue, 4));
            StaysEqual(new Place(5, stream, 6));
            StaysEqual(Place.Now);
            StaysEqual(At.Position(7));
            StaysEqual(At.TimestampNs(8));
            StaysEqual(new StreamOffset(stream, 9));
            StaysEqual(new SubjectCondition("s", 10, stream));
            StaysEqual(new LogLine(LogLevel.Warn, "target", "message"));
            StaysEqual((await client.QueryAsync("SELECT id FROM events")).Columns[0]);
            KeepsItsProperties(new List<Event>(await client.ReadAsync(stream)));
            KeepsItsProperties(await client.GetStreamAsync(stream));
            KeepsItsProperties(await client.VerifyAsync(stream));
            KeepsItsProperties(await client.TransactAsync(new[] { new StreamAppend(stream, "x") }));
            await using NamedReader reader = await client.OpenReaderAsync("r");
            KeepsItsProperties(await client.ListReadersAsync());
            Check.Equal(new Place(1, new StreamId(2), 3), JsonSerializer.Deserialize<Place>(
                "{\"Position\":1,\"StreamId\":{\"Value\":2},\"Offset\":3}"));
        }
    }
}

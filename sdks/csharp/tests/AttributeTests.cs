using System;
using System.Collections.Generic;
using System.Linq;
using System.Runtime.InteropServices;
using System.Text.Json;
using System.Threading.Tasks;
using Newtonsoft.Json.Linq;
using JsonConvert = Newtonsoft.Json.JsonConvert;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of attributes in the types of .NET; the scenarios cover what all languages
    /// share.</summary>
    public sealed class AttributeTests
    {
        private static readonly NewEvent Plain = "{}";
        private static readonly NewEvent Full = new NewEvent("{}", "visit.created", "Zoë/😀", "e-1")
            .WithTimeNs(-1)
            .WithMetadata("{\"source\":\"/desk\"}");

        private static object Fields(NewEvent one) =>
            (one.Text, one.Type, one.Subject, one.EventId, one.TimeNs, one.Metadata);

        private static void Same(IEnumerable<NewEvent> expected, IEnumerable<Event> actual) =>
            Check.Same(expected.Select(Fields), actual.Select(one => Fields(one.ToNewEvent())));

        private static void Refused<T>(string detail, Action call)
            where T : KimberliteException =>
            Check.Contains(detail, Check.Throws<T>(call).Detail);

        /// <summary>One event, an array or a list can be appended, mixed with text and
        /// bytes.</summary>
        [Test]
        public async Task EveryFormIsAppended()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Full);
            await client.AppendWithAsync(
                stream, new[] { Full, "a", new byte[] { 98 } }, new() { ExpectedOffset = 1 });
            var list = new List<NewEvent> { new NewEvent(Plain.Data, type: ""), "" };
            Check.Equal(2, (await client.AppendAsync(stream, list)).Count);
            Page page = await client.ReadAsync(stream);
            Same(new[] { Full, Full, "a", "b", Plain, "" }, page);
            Check.Equal(DateTimeOffset.UnixEpoch.AddTicks(-1), page[0].Time);
            Check.Equal(null, page[2].Time);
            NewEvent[] repeated = { Plain, Full, Full, Plain, Plain, Full };
            await client.AppendAsync(stream, repeated);
            Same(repeated, await client.ReadAsync(stream, page.Count));
            string line = page[0].ToCloudEvent("/s");
            Check.Equal(Fields(Full), Fields(NewEvent.FromCloudEvents(line).Single()));
        }

        /// <summary>Short and long text is stored as UTF-8, wherever its first character beyond
        /// ASCII is. The low byte of U+0141 is an ASCII letter.</summary>
        [Test]
        public async Task TextOfEveryLengthIsUtf8()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            string[] texts = (
                from length in Enumerable.Range(0, 30)
                from at in Enumerable.Range(0, length + 1)
                from inserted in new[] { "~", "\u00a0", "\u0141", "😀" }
                select new string('a', length).Insert(at, inserted)).ToArray();
            NewEvent[] events = texts.Select(text => new NewEvent(text, subject: text)).ToArray();
            await client.AppendAsync(stream, events);
            await client.AppendAsync(stream, texts);
            var read = new List<Event>();
            await foreach (Page page in client.ReadPagesAsync(stream))
            {
                read.AddRange(page);
            }
            Same(events.Concat(texts.Select(text => new NewEvent(text))), read);
        }

        /// <summary>A time means its moment; one without a zone or out of range is
        /// refused.</summary>
        [Test]
        public Task TimesAreNeverGuessed()
        {
            var time = new DateTimeOffset(1970, 1, 1, 0, 59, 59, TimeSpan.FromHours(1));
            Check.Equal(-1_000_000_000L, Plain.WithTime(time).TimeNs);
            Check.Equal(time, Plain.WithTime(time.UtcDateTime).Time);
            Check.Equal(time, Plain.WithTime(time.LocalDateTime).Time);
            Refused<InvalidArgumentException>("no time zone", () => Plain.WithTime(time.DateTime));
            foreach (int sign in new[] { -1, 1 })
            {
                var edge = DateTimeOffset.UnixEpoch.AddTicks(sign * (long.MaxValue / 100));
                Check.Equal(sign * 9_223_372_036_854_775_800, Plain.WithTime(edge).TimeNs);
                Refused<InvalidArgumentException>(
                    "time must lie", () => Plain.WithTime(edge.AddTicks(sign)));
            }
            return Task.CompletedTask;
        }

        /// <summary>Metadata can be given and read as a dictionary, however deep it is.</summary>
        [Test]
        public Task MetadataAsADictionary()
        {
            NewEvent one = Plain.WithMetadata(new Dictionary<string, object?>
            {
                ["é"] = new[] { "ü", null },
                ["n"] = long.MaxValue,
                ["none"] = null,
            });
            Check.Equal(
                "{\"é\":[\"ü\",null],\"n\":9223372036854775807,\"none\":null}", one.Metadata);
            Check.Equal(long.MaxValue, one.ParseMetadata()["n"].GetInt64());
            Check.Equal(one.Metadata, Plain.WithMetadata(one.ParseMetadata()).Metadata);
            Check.Equal(0, Plain.ParseMetadata().Count);
            string deep = $"{{\"a\":{new string('[', 100)}{new string(']', 100)}}}";
            Check.Equal(1, Plain.WithMetadata(deep).ParseMetadata().Count);
            void With(string name, object value) =>
                Plain.WithMetadata(new Dictionary<string, object> { [name] = value });
            Refused<InvalidUtf8Exception>("a name in metadata", () => With("\ud800", 1));
            Refused<InvalidUtf8Exception>("a string in", () => With("a", new[] { "\ud800" }));
            Refused<InvalidArgumentException>("member x of", () => With("x", double.NaN));
            Refused<InvalidArgumentException>(
                "not a JSON object", () => Plain.WithMetadata("[]").ParseMetadata());
            return Task.CompletedTask;
        }

        /// <summary>Errors name what is wrong, and nothing is appended.</summary>
        [Test]
        public async Task BadInputIsRefused()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            async Task Fails<T>(string detail, Events events)
                where T : KimberliteException =>
                Check.Contains(
                    detail,
                    (await Check.ThrowsAsync<T>(() => client.AppendAsync(stream, events))).Detail);
            await Fails<InvalidUtf8Exception>(
                "events[1].Subject has a lone surrogate at index 1",
                new[] { Full, new NewEvent("", subject: "a\ud800") });
            await Fails<InvalidArgumentException>("events[1] is null", new[] { Full, null! });
            await Fails<InvalidArgumentException>("events is null", (NewEvent)null!);
            await Fails<InvalidArgumentException>("events is empty", new List<NewEvent>());
            Refused<InvalidArgumentException>("data is null", () => new NewEvent((byte[])null!));
            Refused<InvalidUtf8Exception>("text has a lone", () => new NewEvent("\ud800"));
            Refused<InvalidArgumentException>(
                "json is null", () => NewEvent.FromCloudEvents(null!));
            Refused<InvalidArgumentException>("not JSON", () => NewEvent.FromCloudEvents(""));
            Check.Equal(0L, (await client.GetStreamAsync(stream)).NextOffset);
        }

        /// <summary>A page is split by the size of its attributes too, and each event keeps its
        /// own, also in the rest of a page that a loop has begun.</summary>
        [Test]
        public async Task LargePagesAreSplit()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            NewEvent[] events = Enumerable.Range(0, 3000)
                .Select(i => new NewEvent("x", eventId: $"{i}".PadLeft(i % 200, '0'))
                    .WithTimeNs(i % 3 == 0 ? (long?)null : i))
                .ToArray();
            await client.AppendAsync(stream, events);
            Page page = await client.ReadAsync(stream, 5, 3000);
            Same(events.Skip(5), page);
            Same(events.Skip(1005), page.Without(1000));
            MemoryMarshal.TryGetArray(page[0].Data, out ArraySegment<byte> part);
            Check.True(part.Array!.Length < 1000, $"one part has {part.Array.Length} events");
        }

        /// <summary>Lent attributes equal copied ones, and cannot be reached after the
        /// loan.</summary>
        [Test]
        public async Task LentAttributesEndWithTheLoan()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            NewEvent[] events = { Full, Plain, Full.WithTimeNs(7), Full };
            await client.AppendAsync(stream, events);
            Event kept = default;
            var copies = new List<NewEvent>();
            await client.ForEachPageAsync(stream, pageEvents: 3, body: page =>
            {
                kept = page[0];
                Check.Contains("visit.created", kept.ToCloudEvent("/s"));
                copies.AddRange(page.Select(one => one.ToNewEvent()));
            });
            Check.Same(events.Select(Fields), copies.Select(Fields));
            Check.Throws<InvalidOperationException>(() => kept.Type?.Trim());
            Check.Throws<InvalidOperationException>(() => kept.TimeNs.GetHashCode());
            Check.Throws<InvalidOperationException>(() => kept.ToCloudEvent("/s"));
        }

        /// <summary>Both JSON libraries write the attributes, and text for logs has none.</summary>
        [Test]
        public async Task AttributesInJsonAndText()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Full);
            Event one = (await client.ReadAsync(stream))[0];
            JToken json = JToken.Parse(JsonSerializer.Serialize(one));
            Check.Equal(Full.Subject, (string?)json["Subject"]);
            Check.True(
                JToken.DeepEquals(json, JToken.Parse(JsonConvert.SerializeObject(one))),
                "both write the same");
            Check.Equal("Event(offset 0, 2 bytes) NewEvent(2 bytes)", $"{one} {Full}");
        }
    }
}

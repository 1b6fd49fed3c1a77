using System;
using System.Collections.Generic;
using System.Linq;
using System.Text.Json;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of filters, followers, named readers and transactions, as far as C# is
    /// concerned.</summary>
    public sealed class FollowingTests
    {
        private static readonly EventFilter X = EventFilter.All.WithTypes("x");

        /// <summary>Creates a stream whose odd offsets have the type x. The subject of each event
        /// is its offset.</summary>
        private static async Task<StreamId> FillAsync(
            KimberliteClient client, int count = 6, int bytes = 1)
        {
            StreamId stream = await client.CreateStreamAsync("s", DataClass.NonPhi);
            await client.AppendAsync(stream, Enumerable.Range(0, count)
                .Select(i => new NewEvent(new byte[bytes], i % 2 == 1 ? "x" : "y", $"{i}"))
                .ToArray());
            return stream;
        }

        private static string Shown(Event one) => $"{one.Stream} {one.Offset} {one.Subject}";

        /// <summary>Every way to read with a filter gives each event its own offset and attributes,
        /// also in a page that is split into parts.</summary>
        [Test]
        public async Task FilteredEventsHaveGaps()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            StreamId stream = await FillAsync(client, 21, 30_000);
            string[] expected =
                Enumerable.Range(0, 10).Select(i => $"s {(2 * i) + 1} {(2 * i) + 1}").ToArray();
            Page page = await client.ReadWithAsync(stream, new() { Filter = X });
            Check.Same(expected, page.Select(Shown));
            Check.Same(expected, Enumerable.Range(0, page.Count).Select(i => Shown(page[i])));
            Check.Equal((1L, 21L), (page.FirstOffset, page.ResumeOffset));
            Check.Contains($"\"id\":\"19-{page[9].TimestampNs}\"", page[9].ToCloudEvent("/s"));
            var read = new List<string>();
            await foreach (Event one in client.ReadAllWithAsync(stream, new() { Filter = X }))
            {
                read.Add(Shown(one));
            }
            await client.ForEachPageWithAsync(
                stream, new() { Filter = X, MaxEvents = 3 },
                lent => read.AddRange(lent.Select(Shown)));
            Check.Same(expected.Concat(expected), read);
        }

        /// <summary>Events of plain reads have no origin, also in JSON, and no reader commits
        /// them.</summary>
        [Test]
        public async Task PlainEventsHaveNoOrigin()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            Event plain = (await client.ReadAsync(await FillAsync(client)))[0];
            Check.Equal(null, plain.NextPlace);
            Check.Equal(null, plain.WrittenBy);
            Check.Equal(
                "Offset TimestampNs Timestamp Data Text Size Type Subject EventId TimeNs Time "
                    + "Metadata",
                string.Join(" ", JsonDocument.Parse(JsonSerializer.Serialize(plain))
                    .RootElement.EnumerateObject().Select(member => member.Name)));
            await using NamedReader reader = await client.OpenReaderAsync("r");
            await Check.ThrowsAsync<InvalidArgumentException>(() => reader.CommitAsync(plain));
        }

        /// <summary>The place is that of the caller, not of the page that was fetched; also after
        /// disposing.</summary>
        [Test]
        public async Task ThePlaceIsWhatTheCallerWasGiven()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            StreamId stream = await FillAsync(client);
            NamedReader reader = await client.OpenReaderAsync("r", X);
            Event first = await FirstAsync(reader);
            Check.Equal(first.NextPlace, reader.Place);
            await reader.CommitAsync(reader.Place);
            ReaderInfo info = (await client.ListReadersAsync()).Single();
            Check.Equal(("r", "local", reader.Place), (info.Name, info.Principal, info.Place));
            await using Subscription resumed = await client.FollowAsync(X, reader.Place);
            Check.Equal(3, (await FirstAsync(resumed)).Offset);
            Page rest = (await reader.NextPageAsync(Timeout.InfiniteTimeSpan))!;
            Check.Equal(3, rest.FirstOffset);
            Check.Same(new[] { "s 3 3", "s 5 5" }, rest.Select(Shown));
            reader.Dispose();
            Check.Equal(rest[1].NextPlace, reader.Place);

            await using Subscription plain = await client.SubscribeAsync(stream, 2);
            await FirstAsync(plain);
            Check.Equal(new Place(0, stream, 3), plain.Place);
        }

        /// <summary>A token stops the wait for a reader that has an owner, who keeps it.</summary>
        [Test]
        public async Task WaitingForAReaderCanBeCancelled()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            await FillAsync(client);
            await using NamedReader owner = await client.OpenReaderAsync("r");
            using var stop = new CancellationTokenSource();
            Task waiting = client.OpenReaderAsync("r", cancellationToken: stop.Token);
            stop.Cancel();
            await Check.ThrowsAsync<OperationCanceledException>(() => waiting);
            await owner.CommitAsync(await FirstAsync(owner));
        }

        /// <summary>The appends of a transaction may each have another form of events.</summary>
        [Test]
        public async Task TransactionsTakeEveryForm()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            var forms = new Events[]
            {
                "a", new[] { "b", "", "cd" }, new byte[] { 101 }, new NewEvent("f", type: "t"),
            };
            var appends = new List<StreamAppend>();
            foreach (Events events in forms)
            {
                string name = $"s{appends.Count}";
                appends.Add(
                    new StreamAppend(await client.CreateStreamAsync(name, DataClass.Phi), events));
            }
            await client.TransactAsync(appends);
            await using Subscription all = await client.FollowAsync();
            foreach (string expected in new[] { "s0 a", "s1 b", "s1 ", "s1 cd", "s2 e", "s3 ft" })
            {
                Event one = await FirstAsync(all);
                Check.Equal(expected, $"{one.Stream} {one.Text}{one.Type}");
            }
        }

        internal static async Task<Event> FirstAsync(IAsyncEnumerable<Event> events)
        {
            await foreach (Event one in events)
            {
                return one;
            }
            throw new Exception("there is no event");
        }
    }
}

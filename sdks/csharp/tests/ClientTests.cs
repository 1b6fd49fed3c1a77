using System;
using System.Collections.Generic;
using System.Linq;
using System.Text;
using System.Threading;
using System.Threading.Tasks;
using Kimberlite.Client.Testing;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of what is specific to the C# client; what all SDKs have in common is in
    /// test-fixtures/scenarios.yaml.</summary>
    public sealed class ClientTests
    {
        internal static async Task<(KimberliteClient Client, StreamId Stream)> OpenAsync()
        {
            KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            return (client, await client.CreateStreamAsync("events", DataClass.NonPhi));
        }

        private static string[] Numbers(int count) =>
            Enumerable.Range(0, count).Select(i => $"{i}").ToArray();

        /// <summary>Events can be text or bytes, one or several, and can be read as both.</summary>
        [Test]
        public async Task EventsHaveTheirData()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            byte[] utf8 = Encoding.UTF8.GetBytes("zwölf");
            AppendResult result = await client.AppendAsync(stream, new[] { "one", "zwölf" });
            Check.Equal(0, result.FirstOffset);
            Check.Equal(2, result.Count);
            await client.AppendAsync(stream, "a");
            await client.AppendAsync(stream, utf8);
            await client.AppendAsync(stream, new ReadOnlyMemory<byte>(utf8, 1, 2));
            await client.AppendAsync(stream, new[] { utf8, Array.Empty<byte>() });
            await client.AppendAsync(
                stream, new[] { utf8.AsMemory(0, 1), ReadOnlyMemory<byte>.Empty });
            await client.AppendAsync(stream, new List<byte[]> { utf8 });
            await client.AppendAsync(stream, Events.Of(Numbers(2).Where(one => one == "1")));
            Page page = await client.ReadAsync(stream);
            Check.Same(
                new[] { 3, 6, 1, 6, 2, 6, 0, 1, 0, 6, 1 }, page.Select(one => one.Size));
            Event second = page[1];
            Check.Equal("zwölf", second.Text);
            Check.True(second.Data.Span.SequenceEqual(utf8), "the data is the text's");
            Check.Equal(result.TimestampNs, second.TimestampNs);
            Check.Equal(result.Timestamp, second.Timestamp);
            Check.True(
                (DateTimeOffset.UtcNow - second.Timestamp).Duration() < TimeSpan.FromMinutes(5),
                $"the event was committed at {second.Timestamp}");
            Check.Equal(11L, page.ResumeOffset);
            Check.Equal(11L, page.StreamEndOffset);
            Check.Throws<ArgumentOutOfRangeException>(() => page[11].ToString());
        }

        /// <summary>Text that may end up in a log contains sizes and offsets, but no
        /// data.</summary>
        [Test]
        public async Task TextFormsContainNoData()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, "secret");
            Page page = await client.ReadAsync(stream);
            QueryResult<Row> rows = await client.QueryAsync("SELECT text FROM events");
            foreach (object one in new object[] { page, page[0], rows, rows[0] })
            {
                Check.True(!$"{one}".Contains("secret"), $"{one}");
            }
        }

        /// <summary>Loops over events and pages reach the end, however small the pages are, and can
        /// be stopped early.</summary>
        [Test]
        public async Task IterationReadsPageByPage()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Numbers(1000));
            long next = 10;
            await foreach (Event one in client.ReadAllAsync(stream, 10))
            {
                Check.Equal($"{next}", one.Text);
                Check.Equal(next++, one.Offset);
            }
            Check.Equal(1000L, next);
            var counts = new List<int>();
            await foreach (Page page in client.ReadPagesAsync(stream, 0, 7))
            {
                counts.Add(page.Count);
                if (counts.Count == 2)
                {
                    break;
                }
            }
            Check.Same(new[] { 7, 7 }, counts);
        }

        /// <summary>Pages of any size are copied into small arrays, with every event in the right
        /// position.</summary>
        [Test]
        public async Task LargePagesAreCut()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            int[] sizes = { 100, 79_900, 1, 80_000, 80_001, 0, 200_000, 5, 0 };
            for (int i = 0; i < sizes.Length; i++)
            {
                await client.AppendAsync(stream, Enumerable.Repeat((byte)i, sizes[i]).ToArray());
            }
            await client.AppendAsync(stream, Events.Of(Numbers(30_000)));
            Page page = await client.ReadAsync(stream, 0, 100_000);
            Check.Equal(sizes.Length + 30_000, page.Count);
            for (int i = 0; i < sizes.Length; i++)
            {
                Check.Equal(sizes[i], page[i].Size);
                Check.True(page[i].Data.ToArray().All(one => one == i), $"event {i} differs");
            }
            int next = 0;
            foreach (Event one in page)
            {
                Check.Equal(next, one.Offset);
                Check.True(next < sizes.Length || one.Text == $"{next - sizes.Length}", $"{next}");
                next++;
            }
            Check.Equal(page.Count, next);
        }

        /// <summary>A borrowed page has the same events, and cannot be used later or on another
        /// thread.</summary>
        [Test]
        public async Task BorrowedPagesAreFreed()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Numbers(100));
            var texts = new List<string>();
            Event kept = default;
            ReadOnlyMemory<byte> memory = default;
            await client.ForEachPageAsync(
                stream,
                page =>
                {
                    texts.AddRange(page.Select(one => one.Text));
                    kept = page[0];
                    memory = kept.Data;
                    Check.Equal(2, Encoding.UTF8.GetString(memory.Span).Length);
                    Exception? elsewhere = null;
                    var other =
                        new Thread(() => elsewhere = Check.Throws<InvalidOperationException>(
                        () => memory.ToArray()));
                    other.Start();
                    other.Join();
                    Check.True(elsewhere != null, "another thread could use it");
                    Check.Throws<NotSupportedException>(() => memory.Pin());
                },
                10,
                30);
            Check.Same(Numbers(100).Skip(10), texts);
            Check.Throws<InvalidOperationException>(() => memory.ToArray());
            Check.Throws<InvalidOperationException>(() => kept.Text.ToString());
            Check.Throws<InvalidOperationException>(() => kept.TimestampNs.ToString());
            await Check.ThrowsAsync<FormatException>(
                () => client.ForEachPageAsync(stream, page => throw new FormatException()));
        }

        /// <summary>A cancelled loop returns no more events, even if its page has some.</summary>
        [Test]
        public async Task CancelledLoopsEnd()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Numbers(5));
            await using Subscription live = await client.SubscribeAsync(stream);
            await using RowCursor<long> rows =
                await client.QueryCursorAsync<long>("SELECT id FROM events");

            async Task EndsAsync<T>(Func<CancellationToken, IAsyncEnumerable<T>> start)
            {
                using var stop = new CancellationTokenSource();
                int seen = 0;
                await Check.ThrowsAsync<OperationCanceledException>(async () =>
                {
                    await foreach (T one in start(stop.Token).WithCancellation(stop.Token))
                    {
                        seen++;
                        stop.Cancel();
                    }
                });
                Check.Equal(1, seen);
            }

            await EndsAsync(token => client.ReadAllAsync(stream, 0, token));
            await EndsAsync(token => live);
            await EndsAsync(token => rows);
        }

        /// <summary>After a loop that was left early, the next loop or page continues at the same
        /// point.</summary>
        [Test]
        public async Task SubscriptionsLoseNothing()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Numbers(5));
            await using Subscription subscription = await client.SubscribeAsync(stream);
            Check.Equal("0", await FirstAsync(subscription));
            Check.Equal("1", await FirstAsync(subscription));
            Page rest = (await subscription.NextPageAsync(TimeSpan.Zero))!;
            Check.Same(new[] { "2", "3", "4" }, rest.Select(one => one.Text));
            Check.Equal(2L, rest.FirstOffset);
            Check.Equal(3L, rest.DataBytes);
            Check.Equal(null, await subscription.NextPageAsync(TimeSpan.FromMilliseconds(1)));
            using var patience = new CancellationTokenSource(20);
            await Check.ThrowsAsync<OperationCanceledException>(
                () => subscription.NextPageAsync(Timeout.InfiniteTimeSpan, patience.Token));
            await client.AppendAsync(stream, "5");
            Check.Equal("5", await FirstAsync(subscription));
        }

        private static async Task<string?> FirstAsync(Subscription subscription)
        {
            await foreach (Event one in subscription)
            {
                return one.Text;
            }
            return null;
        }

        /// <summary>Disposing a subscription ends a waiting loop; closing the client causes an
        /// error in it.</summary>
        [Test]
        public async Task ClosingEndsALoop()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            Subscription subscription = await client.SubscribeAsync(stream);
            Task<string?> waiting = FirstAsync(subscription);
            await subscription.DisposeAsync();
            Check.Equal(null, await waiting);
            await using Subscription other = await client.SubscribeAsync(stream);
            waiting = FirstAsync(other);
            await client.DisposeAsync();
            await Check.ThrowsAsync<ClosedException>(() => waiting);
        }

        /// <summary>A time and a position can specify the same moment in the past.</summary>
        [Test]
        public async Task ThePastDoesNotChange()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            AppendResult first = await client.AppendAsync(stream, "a");
            await client.AppendAsync(stream, "b");
            foreach (At at in new[]
            {
                At.Position(first.Position),
                At.TimestampNs(first.TimestampNs),
                // .NET's times have a precision of a tenth of a microsecond, so this one could be
                // before the first event.
                At.Time(first.Timestamp.AddTicks(1)),
            })
            {
                const string Sql = "SELECT COUNT(*) FROM events WHERE text = 'a'";
                Check.Equal(1L, (await client.QueryAtAsync<long>(at, Sql))[0]);
                Check.Equal(1L, (await client.QueryAtAsync(at, Sql))[0].GetInt64(0));
            }
        }

        /// <summary>Both ways to verify the chain yield the same head, which the stream's
        /// information has too.</summary>
        [Test]
        public async Task ChainsAreProven()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Numbers(10));
            Verification server = await client.VerifyAsync(stream);
            Verification own = await client.VerifyLocallyAsync(stream);
            Check.True(server.Valid && own.Valid, "nothing was altered");
            Check.Equal(10L, own.Count);
            Check.Equal(null, own.FirstBadOffset);
            Check.Equal(server.HeadHex, own.HeadHex);
            Check.Equal((await client.GetStreamAsync(stream)).HeadHex, own.HeadHex);
            Check.Equal(64, own.HeadHex.Length);
        }

        /// <summary>A key settles an append once, and works with a producer's numbers.</summary>
        [Test]
        public async Task KeysSettleAppends()
        {
            (KimberliteClient client, StreamId stream) = await OpenAsync();
            await using var _ = client;
            var key = new AppendKey(await client.OpenProducerAsync(), 1);
            AppendResult first = await client.AppendWithAsync(stream, "once", new() { Key = key });
            AppendResult again = await client.AppendWithAsync(stream, "once", new() { Key = key });
            Check.Equal(first.FirstOffset, again.FirstOffset);
            Check.Equal(1L, (await client.GetStreamAsync("events")).NextOffset);
        }

        /// <summary>The test helper creates a database for each test, which several clients can
        /// share.</summary>
        [Test]
        public async Task TestsHaveTheirOwnDatabase()
        {
            await using TestDatabase one = await TestDatabase.OpenAsync();
            await using TestDatabase other = await TestDatabase.OpenAsync();
            await one.Client.CreateStreamAsync("visits", DataClass.Phi);
            await using KimberliteClient second = await one.ConnectAsync();
            Check.Equal(1, (await second.ListStreamsAsync()).Count);
            Check.Equal(0, (await other.Client.ListStreamsAsync()).Count);
            await using KimberliteClient tenant = await one.ConnectAsync(2);
            Check.Equal(0, (await tenant.ListStreamsAsync()).Count);
        }

        /// <summary>Options return the chosen values, or otherwise the defaults.</summary>
        [Test]
        public Task OptionsHaveDefaults()
        {
            var options = new KimberliteOptions("memory:") { PoolConnections = 4 };
            Check.Equal(TimeSpan.FromSeconds(30), options.Timeout);
            Check.Equal(4L, options.PoolConnections);
            Check.Equal("", options.TlsCaFile);
            options.Timeout = TimeSpan.FromMilliseconds(1.5);
            Check.Equal(TimeSpan.FromMilliseconds(1.5), options.Timeout);
            return Task.CompletedTask;
        }

        /// <summary>The structs that the library reads and writes have the specified memory
        /// layout.</summary>
        [Test]
        public unsafe Task LayoutsAreTheContracts()
        {
            Check.Equal(KmbDetail.LayoutBytes, sizeof(KmbDetail));
            Check.Equal(KmbCallOptions.LayoutBytes, sizeof(KmbCallOptions));
            Check.Equal(KmbQueryParam.LayoutBytes, sizeof(KmbQueryParam));
            Check.Equal(KmbParamValue.LayoutBytes, sizeof(KmbParamValue));
            Check.Equal(KmbQueryResult.LayoutBytes, sizeof(KmbQueryResult));
            Check.Equal(KmbCells.LayoutBytes, sizeof(KmbCells));
            Check.Equal(KmbPage.LayoutBytes, sizeof(KmbPage));
            Check.Equal(KmbStreamInfo.LayoutBytes, sizeof(KmbStreamInfo));
            Check.Equal(KmbStreamList.LayoutBytes, sizeof(KmbStreamList));
            Check.Equal(KmbTenantList.LayoutBytes, sizeof(KmbTenantList));
            Check.Equal(KmbVerification.LayoutBytes, sizeof(KmbVerification));
            Check.Equal(KmbCompletion.LayoutBytes, sizeof(KmbCompletion));
            return Task.CompletedTask;
        }
    }
}

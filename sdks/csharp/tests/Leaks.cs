using System;
using System.IO;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Calls and connects many times, and fails if the process has grown.</summary>
    internal static class Leaks
    {
        /// <summary>An allowance for compiled code and the reserves of the heap and the
        /// allocator.</summary>
        private const long GrowthKb = 32_000;

        private static readonly bool IsLong =
            Environment.GetEnvironmentVariable("KIMBERLITE_LONG") == "1";

        internal static async Task<int> RunAsync(int calls, int connects)
        {
            // Warms up first, so that everything that is allocated once exists before measuring.
            await ConnectAsync(Math.Min(connects, 100));
            await CallAsync(Math.Min(calls, 10_000));
            long before = ResidentKb();
            await ConnectAsync(connects);
            long connected = ResidentKb();
            await CallAsync(calls);
            long after = ResidentKb();
            Console.WriteLine(
                $"{before} KB, after {connects} connects {connected} KB, "
                + $"after {calls} calls {after} KB");
            return after - before > GrowthKb ? 1 : 0;
        }

        private static async Task ConnectAsync(int times)
        {
            for (int i = 0; i < times; i++)
            {
                await using KimberliteClient client =
                    await KimberliteClient.ConnectAsync("memory:");
                await client.CreateStreamAsync("events", DataClass.NonPhi);
            }
        }

        /// <summary>Makes every kind of call, including failed and cancelled ones.</summary>
        private static async Task CallAsync(int times)
        {
            for (int round = 0; round < times; round += 1_000)
            {
                // An in-memory database grows with its events, so this uses a new one each time.
                await using KimberliteClient client =
                    await KimberliteClient.ConnectAsync("memory:");
                StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
                // Large enough that pages which are not freed are noticed even in a short run.
                await client.AppendAsync(stream, new[] { new byte[100_000], new byte[10] });
                for (int i = 0; i < 100; i++)
                {
                    await MixedAsync(client, stream);
                }
            }
        }

        /// <summary>Makes one call of each kind.</summary>
        private static async Task MixedAsync(KimberliteClient client, StreamId stream)
        {
            await client.AppendAsync(stream, new byte[100]);
            await client.ForEachPageAsync(stream, page => page.Sum(one => one.Size), 0, 10);
            Page first = await client.ReadAsync(stream, 0, 10);
            // Converting the large event takes longer than all other calls together.
            NewEvent.FromCloudEvents(first[IsLong ? 0 : 1].ToCloudEvent("/events"));
            using (var stop = new CancellationTokenSource())
            {
                Task<Page> read = client.WithMinPosition(1_000_000).ReadAsync(
                    stream, cancellationToken: stop.Token);
                stop.Cancel();
                await Check.ThrowsAsync<OperationCanceledException>(() => read);
            }
            await client.QueryAsync("SELECT data, text FROM events LIMIT 5");
            await foreach (Event _ in client.ReadAllAsync(stream))
            {
                break;
            }
            await using (Subscription subscription = await client.SubscribeAsync(stream))
            {
                await subscription.NextPageAsync(TimeSpan.FromSeconds(1));
            }
            KimberliteClient acting = client.ActingFor("ann");
            await acting.TransactAsync(new[] { new StreamAppend(stream, new byte[100]) });
            await acting.ReadWithAsync(stream, new() { Filter = EventFilter.All, MaxEvents = 10 });
            await acting.ListReadersAsync();
            await client.VerifyAsync(stream);
            await client.ListStreamsAsync();
            await Check.ThrowsAsync<StreamNotFoundException>(() => client.GetStreamAsync("none"));
        }

        private static long ResidentKb()
        {
            GC.Collect();
            GC.WaitForPendingFinalizers();
            GC.Collect();
            string line =
                File.ReadLines("/proc/self/status").First(one => one.StartsWith("VmRSS:"));
            return long.Parse(new string(line.Where(char.IsDigit).ToArray()));
        }
    }
}

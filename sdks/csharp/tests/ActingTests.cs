using System;
using System.Collections.Generic;
using System.Linq;
using System.Runtime.CompilerServices;
using System.Threading.Tasks;
using static Kimberlite.Client.Tests.FollowingTests;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of clients that act for a person.</summary>
    public sealed class ActingTests
    {
        /// <summary>Every way to write records the person, also through clients with other
        /// options.</summary>
        [Test]
        public async Task EveryWriteNamesThePerson()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            StreamId stream = await client.CreateStreamAsync("s", DataClass.Phi);
            KimberliteClient ann = client.ActingFor("bob").ActingFor("ann", "care");
            var appends = new[] { new StreamAppend(stream, "a") };
            long producer = await ann.OpenProducerAsync();
            await ann.AppendAsync(stream, "a");
            await ann.WithTimeout(TimeSpan.FromHours(1)).AppendWithAsync(
                stream, "a", new() { ExpectedOffset = 1 });
            await ann.AppendWithAsync(stream, "a", new() { Key = new AppendKey(producer, 1) });
            await ann.TransactAsync(appends);
            await ann.TransactWithAsync(appends, new() { Key = new AppendKey(producer, 2) });
            Page page = await client.ReadWithAsync(stream, new() { Filter = EventFilter.All });
            Check.Same(
                Enumerable.Repeat("ann care", 5),
                page.Select(one => $"{one.ActingFor} {one.Purpose}"));
        }

        /// <summary>Every way to read is audited with the person.</summary>
        [Test]
        public async Task EveryReadNamesThePerson()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            StreamId stream = await client.CreateStreamAsync("s", DataClass.Phi);
            await client.AppendAsync(stream, "a");
            var reads = new Func<KimberliteClient, Task>[]
            {
                one => one.ReadAsync(stream),
                one => one.ReadWithAsync(stream, new() { Filter = EventFilter.All }),
                one => FirstAsync(one.WithStaleReads().ReadAllAsync(stream)),
                one => FirstAsync(one.ReadAllWithAsync(stream, new() { Filter = EventFilter.All })),
                one => one.ForEachPageAsync(stream, page => { }),
                one => TakeOneAsync(one.SubscribeAsync(stream)),
                one => TakeOneAsync(one.SubscribeWithAsync(
                    stream, new() { Filter = EventFilter.All })),
                one => TakeOneAsync(one.FollowAsync()),
                one => TakeOneAsync(one.OpenReaderAsync("r")),
                one => one.QueryAsync("SELECT data FROM s"),
                async one =>
                {
                    await using var rows = await one.QueryCursorAsync("SELECT data FROM s");
                    await rows.GetAsyncEnumerator().MoveNextAsync();
                },
                one => one.VerifyLocallyAsync(stream),
            };
            for (int i = 0; i < reads.Length; i++)
            {
                await reads[i](client.ActingFor($"user{i}"));
            }
            IEnumerable<string> audited = await client.QueryAsync<string>(
                "SELECT text ->> 'acting_for' FROM _audit "
                + "WHERE text ->> 'event' LIKE '%_started'");
            Check.Same(reads.Select((_, i) => $"user{i}"), audited.Distinct());
        }

        private static async Task TakeOneAsync<T>(Task<T> opening)
            where T : Subscription
        {
            await using T subscription = await opening;
            await FirstAsync(subscription);
        }

        /// <summary>Disposing it ends only its own further calls, and works after its parent is
        /// closed.</summary>
        [Test]
        public async Task DisposingEndsNothingElse()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            StreamId stream = await client.CreateStreamAsync("s", DataClass.Phi);
            KimberliteClient ann = client.ActingFor("ann");
            KimberliteClient bob = client.ActingFor("bob");
            await using NamedReader reader = await ann.OpenReaderAsync("r");
            await ann.DisposeAsync();
            client.ActingFor("eve").Dispose();
            await Check.ThrowsAsync<ClosedException>(() => ann.ReadAsync(stream));
            await bob.AppendAsync(stream, "a");
            await reader.CommitAsync(await FirstAsync(reader));
            await client.CloseAsync();
            await Check.ThrowsAsync<ClosedException>(() => bob.ReadAsync(stream));
            await bob.CloseAsync();
        }

        /// <summary>It keeps a client open to which nothing else refers, and the finalizer releases
        /// the handle of one that was never disposed.</summary>
        [Test]
        public async Task FinalizersReleaseOnlyWhatIsUnused()
        {
            (KimberliteClient kept, IntPtr forgotten) = Forget();
            while (IsOpen(forgotten))
            {
                GC.Collect();
                GC.WaitForPendingFinalizers();
                await Task.Yield();
            }
            GC.Collect();
            GC.WaitForPendingFinalizers();
            Check.Equal(0, (await kept.ListStreamsAsync()).Count);
        }

        [MethodImpl(MethodImplOptions.NoInlining)]
        private static (KimberliteClient Kept, IntPtr Forgotten) Forget()
        {
            KimberliteClient bob = KimberliteClient.ConnectAsync("memory:").Result.ActingFor("bob");
            return (bob.ActingFor("ann"), bob.Connection.Value);
        }

        private static unsafe bool IsOpen(IntPtr client)
        {
            byte user = (byte)'a';
            IntPtr made;
            return Native.kmb_client_acting_for(
                    client, &user, (UIntPtr)1, null, UIntPtr.Zero, &made, null) == 0
                && Native.kmb_client_close(made, 0, null) == 0;
        }
    }
}

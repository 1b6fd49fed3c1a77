using System;
using System.Linq;
using System.Text.Json;
using System.Threading;
using System.Threading.Tasks;
using static Kimberlite.Client.Tests.EventCodecTests;

namespace Kimberlite.Client.Tests
{
    /// <summary>Commands on a whole stream and on a subject. The state is mutable, so that a
    /// missing copy shows.</summary>
    public sealed class AggregateTests
    {
        private KimberliteClient client = null!;
        private AggregateId id;
        private int evolved;

        private Aggregate<long[], object> Account =>
            new(Reflected, () => new long[1], Evolve, s => s.ToArray());

        private AggregateId Other => AggregateId.OfSubject(id.Stream, "account/8");

        private long[] Evolve(long[] balance, object value)
        {
            evolved++;
            balance[0] += ((Deposited)value).Amount;
            return balance;
        }

        private async Task ForBothAsync(Func<Task> test)
        {
            await using (client = await KimberliteClient.ConnectAsync("memory:"))
            {
                id = AggregateId.OfStream(await client.CreateStreamAsync("a", DataClass.NonPhi));
                await test();
                StreamId shared = await client.CreateStreamAsync("b", DataClass.NonPhi);
                id = AggregateId.OfSubject(shared, "account/7");
                await test();
            }
        }

        private Task<Snapshot<long[]>> DepositAsync(int count) =>
            Account.ExecuteAsync(client, id, _ => Enumerable.Repeat(new Deposited(1), count));

        private async Task ExpectAsync(Snapshot<long[]>? saved, long balance, int events)
        {
            evolved = 0;
            Check.Equal(balance, (await Account.LoadAsync(client, id, saved)).State[0]);
            Check.Equal(events, evolved);
        }

        /// <summary>A load reads every page. From a saved snapshot, it applies only the new events,
        /// to a copy.</summary>
        [Test]
        public Task PagesAndResumes() => ForBothAsync(async () =>
        {
            string json = JsonSerializer.Serialize(await DepositAsync(2100));
            var saved = JsonSerializer.Deserialize<Snapshot<long[]>>(json);
            await Account.ExecuteAsync(client, id, _ => new[] { new Deposited(2) }, saved);
            await ExpectAsync(saved, 2102, 1);
            await ExpectAsync(null, 2102, 2101);
        });

        /// <summary>A repeat succeeds, and returns the first position with the current
        /// state, even from a snapshot. Each event has the metadata.</summary>
        [Test]
        public Task RepeatsARequest() => ForBothAsync(async () =>
        {
            var options = new CommandOptions { RequestId = "r", Metadata = "{\"by\":\"ada\"}" };
            Executed<long[]> first = await Account.ExecuteWithAsync(
                client, id, _ => Enumerable.Repeat(new Deposited(1), 2), options);
            Check.Equal((2L, false), (first.Snapshot.State[0], first.Repeated));
            Page page = await client.ReadWithAsync(id.Stream, new() { Filter = EventFilter.All });
            Check.Same(new[] { "ada", "ada" }, page.Select(e => $"{e.ParseMetadata()["by"]}"));
            Check.Equal(page[0].Position, first.CommitPosition);
            foreach (Snapshot<long[]>? saved in new[] { null, await DepositAsync(1) })
            {
                Executed<long[]> again = await Account.ExecuteWithAsync(
                    client, id, _ => throw new Exception("a repeat fails"), options, saved);
                Check.Equal(
                    (3L, true, first.CommitPosition),
                    (again.Snapshot.State[0], again.Repeated, again.CommitPosition));
            }
            await Check.ThrowsAsync<InvalidArgumentException>(() => Account.ExecuteWithAsync(
                client, id, _ => new[] { new Deposited(1) }, new() { Metadata = "[]" }));
            await ExpectAsync(null, 3, 3);
        });

        /// <summary>A decision on a stale snapshot leaves no trace, in the result or in that
        /// snapshot.</summary>
        [Test]
        public Task KeepsAStaleSnapshotIntact() => ForBothAsync(async () =>
        {
            Snapshot<long[]> saved = await DepositAsync(5);
            await DepositAsync(1);
            evolved = 0;
            var done =
                await Account.ExecuteAsync(client, id, _ => new[] { new Deposited(2) }, saved);
            // Both decisions are applied, and between them only the event that the snapshot lacks.
            Check.Equal((5L, 8L, 3), (saved.State[0], done.State[0], evolved));
        });

        /// <summary>A snapshot that release 0.1.1 saved has no version, and is loaded
        /// again.</summary>
        [Test]
        public Task ReloadsASnapshotWithoutVersion() => ForBothAsync(async () =>
        {
            var json = JsonSerializer.SerializeToNode(await DepositAsync(3))!.AsObject();
            Check.Equal((true, true), (json.Remove("HistoryVersion"), json.Remove("Whole")));
            await ExpectAsync(json.Deserialize<Snapshot<long[]>>(), 3, 3);
        });

        /// <summary>Concurrent withdrawals never overdraw the account.</summary>
        [Test]
        public Task SerializesCommands() => ForBothAsync(async () =>
        {
            await DepositAsync(5);
            await Task.WhenAll(Enumerable.Range(0, 16).Select(_ => Task.Run(() =>
                Account.ExecuteAsync(
                    client, id, s => Enumerable.Repeat(new Deposited(-1), s[0] > 0 ? 1 : 0)))));
            await ExpectAsync(null, 0, 10);
        });

        /// <summary>Only conflicts are retried, and other subjects cause none.</summary>
        [Test]
        public Task BoundsItsRetries() => ForBothAsync(async () =>
        {
            using var source = new CancellationTokenSource();
            int attempts = 0;
            var bounded =
                new Aggregate<long[], object>(Reflected, () => new long[1], Evolve, maxAttempts: 5);
            Task RunAsync(AggregateId target, Action during) => bounded.ExecuteAsync(
                client,
                target,
                _ =>
                {
                    attempts++;
                    during();
                    return new[] { new Deposited(1) };
                },
                cancellationToken: source.Token);
            void Compete() => DepositAsync(1).Wait();
            await Check.ThrowsAsync<OffsetMismatchException>(() => RunAsync(id, Compete));
            Check.Equal(5, attempts);
            await RunAsync(Other, Compete);
            await Check.ThrowsAsync<OperationCanceledException>(() => RunAsync(id, source.Cancel));
            Check.Equal(7, attempts);
        });

        /// <summary>Invalid arguments append nothing, and an undecodable event is reported with its
        /// stream.</summary>
        [Test]
        public Task RejectsMistakes() => ForBothAsync(async () =>
        {
            Snapshot<long[]> saved = await DepositAsync(1);
            var withoutCopy = new Aggregate<long[], object>(Reflected, () => new long[1], Evolve);
            foreach (Func<Task> mistake in new Func<Task>[]
            {
                () => Account.LoadAsync(client, AggregateId.OfSubject(id.Stream, "")),
                () => Account.LoadAsync(client, Other, saved),
                () => withoutCopy.LoadAsync(client, id, saved),
                () => Account.ExecuteAsync(client, id, _ => null!),
                () => Account.ExecuteAsync(client, id, _ => new object[] { new Deposited(1), 1 }),
            })
            {
                await Check.ThrowsAsync<InvalidArgumentException>(mistake);
            }
            await client.AppendAsync(id.Stream, new NewEvent("", subject: id.Subject));
            var error = await Check.ThrowsAsync<EventDecodeException>(() => DepositAsync(1));
            Check.Equal((id.Stream, 1L), (error.StreamId!.Value, error.Offset));
        });

        /// <summary>With a data class, loading a missing name creates nothing, and the first
        /// command does.</summary>
        [Test]
        public Task FirstCommandCreatesStream() => ForBothAsync(async () =>
        {
            id = id.Subject == null ? AggregateId.OfStream("c") : AggregateId.OfSubject("d", "x");
            var creating = Account;
            creating.CreateStream = DataClass.Phi;
            var saved = await creating.LoadAsync(client, id);
            await Check.ThrowsAsync<StreamNotFoundException>(() => Account.LoadAsync(client, id));
            saved = await creating.ExecuteAsync(client, id, _ => new[] { new Deposited(2) }, saved);
            await ExpectAsync(saved, 2, 0);
            using Subscription live = await client.SubscribeNamedAsync(id.StreamName!);
            Check.Equal(1, (await live.NextPageAsync(Timeout.InfiniteTimeSpan))!.Count);
        });
    }
}

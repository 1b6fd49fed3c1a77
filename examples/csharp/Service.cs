using System;
using System.Collections.Concurrent;
using System.Linq;
using System.Text;
using System.Threading;
using System.Threading.Tasks;
using Kimberlite.Client;
using Kimberlite.Client.Testing;

/// <summary>Typed events, a command, and three workers that keep a read model.</summary>
internal static class Service
{
    // cut-begin define
    // These can also be records.
    private abstract class Change
    {
        public long Amount { get; set; }
    }

    private sealed class Deposited : Change { }

    private sealed class Withdrawn : Change { }

    private static long Evolve(long balance, Change change) =>
        change is Deposited ? balance + change.Amount : balance - change.Amount;

    private static Change[] Withdraw(long balance, long amount) => balance >= amount
        ? new Change[] { new Withdrawn { Amount = amount } }
        : throw new InvalidOperationException("insufficient funds");

    private static readonly EventCodec<Change> Codec =
        new EventCodec<Change>(JsonEventFormat.FromReflection())
            .WithType<Deposited>("deposited")
            .WithType<Withdrawn>("withdrawn");

    private static readonly Aggregate<long, Change> Account =
        new Aggregate<long, Change>(Codec, () => 0, Evolve) { CreateStream = DataClass.NonPhi };
    // cut-end

    // cut-begin consume
    // Rows are keyed by stream and offset, so that a repeated event changes nothing.
    private static readonly ConcurrentDictionary<(StreamId?, long), long> Rows =
        new ConcurrentDictionary<(StreamId?, long), long>();

    private static Task RecordAsync(Change change, Event stored, CancellationToken stop)
    {
        Rows[(stored.StreamId, stored.Offset)] = Evolve(0, change);
        return Task.CompletedTask;
    }

    private static Task ForgetAsync(RemovalNotice notice, CancellationToken stop)
    {
        foreach (EventRange removed in notice.Ranges)
        {
            for (long offset = removed.FirstOffset; offset < removed.EndOffset; offset++)
            {
                Rows.TryRemove((notice.StreamId, offset), out _);
            }
        }
        return Task.CompletedTask;
    }

    private static Task WorkAsync(KimberliteClient client, CancellationToken stop)
    {
        var options = new ConsumeOptions { OnRemoval = ForgetAsync, MaxAttempts = 3 };
        return client.ConsumeAsync("statements", Codec.Handler(RecordAsync), options, stop);
    }
    // cut-end

    private static async Task TestWithoutDatabaseAsync()
    {
        Change change = Withdraw(100, 30).Single();
        await RecordAsync(change, TestEvents.Recorded(Codec.Encode(change)), default);
        if (Rows.Values.Single() != -30)
        {
            throw new InvalidOperationException("the withdrawal was not recorded");
        }
        Rows.Clear();
    }

    private static async Task Main(string[] arguments)
    {
        await TestWithoutDatabaseAsync();
        await using TestDatabase database = await TestDatabase.OpenAsync();
        KimberliteClient client = database.Client;
        using var stop = new CancellationTokenSource(TimeSpan.FromSeconds(100));
        Task workers = Task.WhenAll(new[] { 1, 2, 3 }.Select(_ => WorkAsync(client, stop.Token)));
        foreach (string subject in new[] { "account/1", "account/2", "account/3" })
        {
            // cut-begin execute
            var id = AggregateId.OfSubject("accounts", subject);
            await Account.ExecuteAsync(client, id, _ => new[] { new Deposited { Amount = 100 } });

            // A retry with the same request id withdraws nothing more.
            byte[] body = Encoding.UTF8.GetBytes("{\"withdraw\": 30}");
            var request = new CommandOptions { RequestId = "withdrawal-1", Fingerprint = body };
            Executed<long> done = await Account.ExecuteWithAsync(
                client, id, balance => Withdraw(balance, 30), request);

            // After this wait, the read model includes the withdrawal.
            await client.WaitForReaderAsync("statements", done.CommitPosition);
            // cut-end
        }

        var poison = new NewEvent("not JSON", "deposited", "account/1");
        await client.AppendNamedAsync("accounts", poison);
        var erasure =
            await client.EraseSubjectAsync("ticket-1", "account/2", new EraseSubjectOptions());
        await client.WaitForReaderAsync("statements", erasure.Position);
        stop.Cancel();
        await workers;
        int parked = (await client.GroupStatusAsync("statements")).Parked.Count;
        Console.WriteLine($"rows: {Rows.Count}, total: {Rows.Values.Sum()}, parked: {parked}");
    }
}

using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Typed events, and a command that loads a state, decides and appends.</summary>
internal static class Aggregates
{
    // cut-begin define
    // These can also be records.
    private abstract class Change
    {
        public long Amount { get; set; }
    }

    private sealed class Deposited : Change { }

    private sealed class Withdrawn : Change { }

    private static readonly Aggregate<long, Change> Account = new Aggregate<long, Change>(
        new EventCodec<Change>(JsonEventFormat.FromReflection())
            .WithType<Deposited>("deposited")
            .WithType<Withdrawn>("withdrawn"),
        initial: () => 0,
        evolve: (balance, e) => e is Deposited ? balance + e.Amount : balance - e.Amount);
    // cut-end

    private static async Task WithdrawAsync(KimberliteClient client, StreamId accounts)
    {
        // cut-begin execute
        await Account.ExecuteAsync(client, AggregateId.OfSubject(accounts, "account/7"), balance =>
            balance >= 30
                ? new[] { new Withdrawn { Amount = 30 } }
                : throw new InvalidOperationException("insufficient funds"));
        // cut-end
    }

    private static async Task Main(string[] arguments)
    {
        await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
        StreamId accounts = await client.CreateStreamAsync("accounts", DataClass.NonPhi);
        var id = AggregateId.OfSubject(accounts, "account/7");
        await Account.ExecuteAsync(client, id, _ => new[] { new Deposited { Amount = 100 } });
        await WithdrawAsync(client, accounts);
        Console.WriteLine($"balance: {(await Account.LoadAsync(client, id)).State}");
    }
}

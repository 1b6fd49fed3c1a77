using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Safe retries, a condition on one subject, reading backwards, and a subscription's
/// state.</summary>
/// <remarks>Arguments: [ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class Consumers
{
    private static async Task IdempotentAsync(KimberliteClient client, StreamId ledger)
    {
        // cut-begin idempotent
        var deposit = new NewEvent("{\"amount\": 100}", subject: "account/7", eventId: "deposit-1");
        var once = new AppendOptions { Idempotent = true };
        AppendResult first = await client.AppendWithAsync(ledger, deposit, once);
        // A retry, even from another process, returns the first result.
        AppendResult again = await client.AppendWithAsync(ledger, deposit, once);
        Require(again.Repeated == true, "the retry was not a repeat");
        // cut-end
        Require(again.Equals(first), "the deposit was appended twice");
    }

    private static async Task ConditionAsync(KimberliteClient client, StreamId ledger)
    {
        // cut-begin condition
        var account = new ReadOptions
        {
            Filter = EventFilter.All.WithSubjects("account/7"),
            Backwards = true,
            MaxEvents = 1,
        };
        Page latest = await client.ReadWithAsync(ledger, account);
        var unchanged = new AppendOptions
        {
            Conditions = new[] { new SubjectCondition("account/7", latest.StreamEndOffset) },
        };
        var withdrawal = new NewEvent("{\"amount\": -30}", subject: "account/7");
        // This throws OffsetMismatchException if the account has changed since the read.
        await client.AppendWithAsync(ledger, withdrawal, unchanged);
        // cut-end
        try
        {
            await client.AppendWithAsync(ledger, withdrawal, unchanged);
            Require(false, "a stale condition held");
        }
        catch (OffsetMismatchException e)
        {
            Require(e.StreamId == ledger, "the conflict does not name its stream");
        }
    }

    private static async Task BackwardsAsync(KimberliteClient client, StreamId ledger)
    {
        // cut-begin backwards
        var newest = new ReadOptions { Backwards = true, MaxEvents = 10 };
        Page page = await client.ReadWithAsync(ledger, newest);
        foreach (Event one in page)
        {
            Console.WriteLine($"{one.Offset} {one.Text}");
        }
        // cut-end
        Require(page[0].Offset == page.StreamEndOffset - 1, "the newest event is not first");
    }

    private static async Task StateAsync(KimberliteClient client, StreamId ledger)
    {
        // cut-begin state
        var options = new SubscribeOptions { OnState = state => Console.WriteLine(state) };
        await using Subscription subscription = await client.SubscribeWithAsync(ledger, options);
        int events = 0;
        while (subscription.State != SubscriptionState.CaughtUp)
        {
            Page? page = await subscription.NextPageAsync(TimeSpan.FromMilliseconds(100));
            events += page?.Count ?? 0;
        }
        Console.WriteLine($"caught up after {events} events");
        // cut-end
    }

    private static void Require(bool condition, string otherwise)
    {
        if (!condition)
        {
            throw new InvalidOperationException(otherwise);
        }
    }

    private static async Task Main(string[] arguments)
    {
        var options = new KimberliteOptions(arguments.Length > 0 ? arguments[0] : "memory:");
        if (arguments.Length > 2)
        {
            options.AuthToken = arguments[1];
            options.TlsCaFile = arguments[2];
        }
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
        StreamId ledger = await client.CreateStreamAsync("ledger", DataClass.NonPhi);
        await StateAsync(client, ledger);
        await IdempotentAsync(client, ledger);
        await ConditionAsync(client, ledger);
        await BackwardsAsync(client, ledger);
        await StateAsync(client, ledger);
    }
}

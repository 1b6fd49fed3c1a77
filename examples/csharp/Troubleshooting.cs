using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Handling errors: check the class, retry if that is safe, settle an unknown
/// outcome.</summary>
/// <remarks>Arguments: [ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class Troubleshooting
{
    private static async Task<bool> CaughtAsync(KimberliteClient client)
    {
        // cut-begin catch
        try
        {
            await client.GetStreamAsync("vists");
        }
        catch (StreamNotFoundException e)
        {
            Console.WriteLine($"{e.ErrorName} {e.Code}"); // the same in every language
            Console.WriteLine(e.Detail); // which stream of which tenant
            return true;
        }
        // cut-end
        return false;
    }

    // cut-begin retry
    static async Task<T> WithRetriesAsync<T>(Func<Task<T>> call, int attempts)
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                return await call();
            }
            catch (KimberliteException e) when (e.Retryable && attempt < attempts)
            {
                double pauseMs = Math.Max(e.RetryAfter.TotalMilliseconds, 50 << attempt);
                await Task.Delay(TimeSpan.FromMilliseconds(pauseMs));
            }
        }
    }

    // cut-end

    private static async Task<long> SettleAsync(KimberliteClient client, StreamId visits)
    {
        // cut-begin settle
        Events events = "{\"patient\": 7}";
        KimberliteClient hasty = client.WithTimeout(TimeSpan.FromMilliseconds(1));
        AppendResult result;
        try
        {
            result = await hasty.AppendAsync(visits, events);
        }
        catch (KimberliteException e) when (e.AppendKey is AppendKey key)
        {
            // The append was sent, but its outcome is unknown. With the key, this returns the
            // outcome, or appends the events now. Without a key, nothing was sent.
            result = await client.AppendWithAsync(visits, events, new AppendOptions { Key = key });
        }
        // cut-end
        return result.FirstOffset;
    }

    private static void FollowTheLog()
    {
        // cut-begin log
        KimberliteLog.SetCallback(line => Console.Error.WriteLine(line), LogLevel.Debug);
        // cut-end
    }

    private static async Task Main(string[] arguments)
    {
        FollowTheLog();
        Console.WriteLine($"library {KimberliteClient.LibraryVersion}");
        var options = new KimberliteOptions(arguments.Length > 0 ? arguments[0] : "memory:");
        if (arguments.Length > 2)
        {
            (options.AuthToken, options.TlsCaFile) = (arguments[1], arguments[2]);
        }
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
        StreamId visits = await WithRetriesAsync(
            () => client.CreateStreamAsync("settled_visits", DataClass.NonPhi), 5);
        long expected = (await client.GetStreamAsync(visits)).NextOffset;
        try
        {
            if (await SettleAsync(client, visits) != expected)
            {
                throw new InvalidOperationException("the append has an unexpected offset");
            }
            expected++;
        }
        catch (TimedOutException)
        {
            Console.WriteLine("the deadline passed before anything was sent");
        }
        if (await CaughtAsync(client)
            && (await client.GetStreamAsync(visits)).NextOffset == expected)
        {
            Console.WriteLine("every error was understood");
        }
    }
}

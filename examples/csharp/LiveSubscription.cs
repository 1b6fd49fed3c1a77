using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>A ward's monitor: it shows the readings so far, then each new one, and continues at the
/// same point after a restart.</summary>
/// <remarks>Arguments: [ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class LiveSubscription
{
    private const int Readings = 10;

    /// <summary>Shows the events before an offset; returns where to continue.</summary>
    private static async Task<SubscribeOptions> WatchAsync(
        KimberliteClient client, StreamId pulse, SubscribeOptions from, long end)
    {
        await using Subscription subscription = await client.SubscribeWithAsync(pulse, from);
        await foreach (Event one in subscription)
        {
            Console.WriteLine($"pulse {one.Text} (offset {one.Offset})");
            if (one.Offset + 1 == end)
            {
                // The commit time reveals a restore from an older copy.
                return new SubscribeOptions { FromOffset = end, LastTimestampNs = one.TimestampNs };
            }
        }
        throw new InvalidOperationException("the subscription was closed");
    }

    private static async Task MeasureAsync(KimberliteClient client, StreamId pulse)
    {
        for (int i = 0; i < Readings; i++)
        {
            await client.AppendAsync(pulse, $"{60 + i}");
        }
    }

    private static async Task Main(string[] arguments)
    {
        var options = new KimberliteOptions(arguments.Length > 0 ? arguments[0] : "memory:");
        if (arguments.Length > 2)
        {
            (options.AuthToken, options.TlsCaFile) = (arguments[1], arguments[2]);
        }
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
        StreamId pulse = await client.CreateStreamAsync("pulse", DataClass.Phi);
        long start = (await client.GetStreamAsync(pulse)).NextOffset;
        Task sensor = Task.Run(() => MeasureAsync(client, pulse));
        var next = new SubscribeOptions { FromOffset = start };
        next = await WatchAsync(client, pulse, next, start + (Readings / 2));
        Console.WriteLine("the monitor restarts; it keeps the last offset and commit time");
        next = await WatchAsync(client, pulse, next, start + Readings);
        await sensor;
        Console.WriteLine($"{next.FromOffset - start} readings, none missed or repeated");
    }
}

using System;
using System.Diagnostics;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Continues a writer's OpenTelemetry trace in a consumer.</summary>
internal static class Tracing
{
    private static async Task Main(string[] arguments)
    {
        using var source = new ActivitySource("clinic");
        // OpenTelemetry's AddSource registers such a listener.
        using var listener = new ActivityListener
        {
            ShouldListenTo = one => one == source || one.Name == KimberliteTelemetry.SourceName,
            Sample = (ref ActivityCreationOptions<ActivityContext> _) =>
                ActivitySamplingResult.AllDataAndRecorded,
        };
        ActivitySource.AddActivityListener(listener);
        await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
        StreamId visits = await client.CreateStreamAsync("visits", DataClass.Phi);
        // cut-begin
        KimberliteTelemetry.Instrument(client, propagate: true);

        Activity? admit = source.StartActivity("admit");
        await client.AppendAsync(visits, "admitted");
        admit?.Stop();

        await foreach (Event visit in client.ReadAllAsync(visits))
        {
            ActivityContext writer = KimberliteTelemetry.WriterContext(visit);
            using Activity? bill = source.StartActivity("bill", ActivityKind.Consumer, writer);
            Console.WriteLine($"same trace: {bill != null && bill.TraceId == admit?.TraceId}");
        }
        // cut-end
    }
}

using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Diagnostics;
using System.Linq;
using System.Text.Json;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tracing with an ActivityListener, against the cases that all SDKs share.</summary>
    public sealed class TelemetryTests
    {
        private static readonly JsonElement Cases = JsonDocument.Parse(
            typeof(TelemetryTests).Assembly.GetManifestResourceStream("tracing.json")!).RootElement;

        private readonly ConcurrentQueue<Activity> spans = new ConcurrentQueue<Activity>();
        private ActivitySamplingResult sampling = ActivitySamplingResult.AllDataAndRecorded;

        private static IEnumerable<(string, string)> Pairs(string name) =>
            Cases.GetProperty(name).Deserialize<string[][]>()!.Select(pair => (pair[0], pair[1]));

        private async Task Traced(Func<KimberliteClient, StreamId, Task> test)
        {
            using var listener = new ActivityListener
            {
                ShouldListenTo = source => source.Name == "kimberlite",
                Sample = (ref ActivityCreationOptions<ActivityContext> _) => sampling,
                ActivityStopped = spans.Enqueue,
            };
            ActivitySource.AddActivityListener(listener);
            var options = new KimberliteOptions("memory:?allow_removal=lazy") { TenantId = 7 };
            await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
            StreamId stream = await client.CreateStreamAsync("secret", DataClass.NonPhi);
            KimberliteTelemetry.Instrument(client, propagate: true);
            await test(client, stream);
        }

        private static async Task TourAsync(KimberliteClient client)
        {
            StreamId stream = await client.CreateStreamAsync("secret", DataClass.NonPhi);
            await client.AppendAsync(stream, new[] { "secret", "secret" });
            var written = await client.TransactAsync(new[] { new StreamAppend(stream, "secret") });
            await client.ReadAsync(stream);
            await foreach (Event one in client.ReadAllAsync(stream))
            {
                Check.Contains("traceparent", one.Metadata!);
            }
            At at = At.Position(written.Position);
            await client.QueryAtAsync(at, "SELECT 'secret', ?", new object[] { "secret" });
            (await client.QueryCursorAsync("SELECT 1")).Dispose();
            await Check.ThrowsAsync<QuerySyntaxException>(
                () => client.QueryAsync("SELECT FROM 'a' 'b' 'secret'"));
            (await client.SubscribeAsync(stream)).Dispose();
            (await client.FollowAsync()).Dispose();
            using (NamedReader reader = await client.OpenReaderAsync("secret"))
            {
                await reader.CommitAsync(reader.Place);
            }
            await client.ListReadersAsync();
            await client.DeleteReaderAsync("secret");
            await client.ListStreamsAsync();
            await client.GetStreamAsync(stream);
            await client.GetStreamAsync("secret");
            await client.OpenProducerAsync();
            await client.VerifyAsync(stream);
            await client.VerifyLocallyAsync(stream);
            await client.CreateTenantAsync(8);
            await client.ListTenantsAsync();
            await client.DeleteTenantAsync(8);
            await client.PlaceHoldAsync("secret", new() { Subject = "secret", InAdvance = true });
        }

        /// <summary>A view's calls are children of the current activity, and record only the shared
        /// attributes.</summary>
        [Test]
        public Task EveryCallHasItsSpan() => Traced(async (client, _) =>
        {
            using Activity request = new Activity("request").Start();
            await TourAsync(client.ActingFor("secret").WithStaleReads());
            var lines = new List<string>();
            foreach (Activity span in spans)
            {
                string name = span.DisplayName;
                string[] tags = span.TagObjects.Select(tag => $"{tag.Key}={tag.Value}").ToArray();
                Check.Equal(
                    $"db.system.name=kimberlite db.namespace=7 db.operation.name={name}",
                    string.Join(" ", tags.Take(3)));
                Check.Equal((ActivityKind.Client, request.Id), (span.Kind, span.ParentId));
                Check.Equal(
                    span.GetTagItem("error.type") != null, span.Status == ActivityStatusCode.Error);
                Check.True(span.StatusDescription == null && !span.Events.Any(), "has a message");
                lines.Add(string.Join(" ", tags.Skip(3).Order().Prepend(name)));
            }
            Check.Same(Cases.GetProperty("spans").Deserialize<string[]>()!, lines);
        });

        /// <summary>Literals are masked, and only servers have an address.</summary>
        [Test]
        public Task StatementsAndAddresses() => Traced(async (client, _) =>
        {
            var truncated = ($"SELECT '{new string('s', 9000)}', 1", "SELECT ?");
            foreach ((string sql, string masked) in Pairs("statements").Append(truncated))
            {
                await client.QueryAsync(sql).ContinueWith(call => call.Exception);
                Check.Equal(masked, spans.Last().GetTagItem("db.query.text") ?? "");
            }
            foreach ((string address, string server) in Pairs("addresses"))
            {
                ActivityTagsCollection tags = KimberliteTelemetry.ClientTags(1, address);
                Check.Equal(server, $"{tags["server.address"]} {tags["server.port"]}".Trim());
            }
        });

        /// <summary>The context is added only where it fits.</summary>
        [Test]
        public Task MetadataKeepsItsBytes() => Traced(async (client, stream) =>
        {
            string head = "{\"a\":\"é" + new string('x', Limits.MetadataBytes - 82);
            IEnumerable<(string Given, string Stored)> pairs = Pairs("metadata")
                .Append((head + "\"}", head + "\",\"traceparent\":\"@\"}"))
                .Append((head + "x\"}", head + "x\"}"));
            var events = pairs.Select(pair => new NewEvent("d").WithMetadata(pair.Given)).ToList();
            events.Add(new NewEvent("d", subject: "s", eventId: "1"));
            await client.AppendAsync(stream, events);
            string? traceparent = spans.Last().Id;
            Check.Same(
                pairs.Select(pair => "d" + pair.Stored.Replace("@", traceparent))
                    .Append("ds{\"traceparent\":\"" + traceparent + "\"}"),
                (await client.ReadAsync(stream)).Select(e => e.Text + e.Subject + e.Metadata));
            var half = new byte[Limits.EventBytes];
            Check.Equal(2, (await client.AppendAsync(stream, new[] { half, half })).Count);
        });

        /// <summary>Only a valid top-level traceparent counts.</summary>
        [Test]
        public Task TheWritersContext() => Traced(async (client, stream) =>
        {
            KimberliteTelemetry.Instrument(client);
            foreach ((string metadata, string traceId) in Pairs("trace_ids"))
            {
                await client.AppendAsync(stream, new NewEvent("").WithMetadata(metadata));
                Event one = (await client.ReadAsync(stream)).Last();
                ActivityContext writer = KimberliteTelemetry.WriterContext(one);
                Check.Equal(traceId.PadLeft(32, '0'), writer.TraceId.ToString());
            }
        });

        /// <summary>Idempotent writes have a context, unlike keyed and unsampled ones.</summary>
        [Test]
        public Task WritesWithoutContext() => Traced(async (client, stream) =>
        {
            var key = new AppendKey(await client.OpenProducerAsync(), 1);
            var idempotent = new AppendOptions { Idempotent = true };
            for (int attempt = 0; attempt < 2; attempt++)
            {
                await client.AppendWithAsync(stream, new NewEvent("", eventId: "1"), idempotent);
                await client.AppendWithAsync(stream, "keyed", new AppendOptions { Key = key });
            }
            sampling = ActivitySamplingResult.PropagationData;
            await client.AppendAsync(stream, "unsampled");
            var traced = (await client.ReadAsync(stream)).Select(e => e.Metadata != null);
            Check.Same(new[] { true, false, false }, traced);
        });

        /// <summary>Even a retry without an activity sends the first attempt's context.</summary>
        [Test]
        public Task ARetryRepeatsTheFirstContext() => Traced(async (client, stream) =>
        {
            var data = new byte[1 << 20];
            AppendKey? key = null;
            // An append can finish before its cancellation.
            for (int attempt = 0; key == null; attempt++)
            {
                Check.True(attempt < 200, "no append had an unknown outcome");
                using var stop = new CancellationTokenSource();
                Task append = client.AppendAsync(stream, data, stop.Token);
                stop.Cancel();
                Check.Equal(null, Activity.Current);
                await Task.WhenAny(append);
                Exception? cause = append.Exception?.InnerException?.InnerException;
                key = (cause as KimberliteException)?.AppendKey;
            }
            Check.Equal("CANCELLED", spans.Last().GetTagItem("error.type"));
            sampling = ActivitySamplingResult.None;
            var retry = await client.AppendWithAsync(stream, data, new AppendOptions { Key = key });
            Event stored = (await client.ReadAsync(stream, retry.FirstOffset))[0];
            Check.Equal($"{{\"traceparent\":\"{spans.Last().Id}\"}}", stored.Metadata);
        });
    }
}

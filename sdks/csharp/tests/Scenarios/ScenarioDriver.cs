using System;
using System.Collections;
using System.Collections.Generic;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Text.Json;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <summary>The scenario driver for this SDK. test-fixtures/README.md describes its
    /// protocol.</summary>
    internal static partial class ScenarioDriver
    {
        private static readonly Dictionary<long, KimberliteClient> Clients = new();

        /// <summary>Each subscription, and the events that <c>next_page</c> has returned.</summary>
        private static readonly Dictionary<long, (Subscription, List<Event>)> Subscriptions = new();

        internal static async Task<int> RunAsync()
        {
            using var input = new StreamReader(Console.OpenStandardInput());
            while (input.ReadLine() is string line)
            {
                using var document = JsonDocument.Parse(line);
                var request = new ScenarioArguments(document.RootElement);
                object response;
                try
                {
                    object result = await CallAsync(request.Text("op"), request["args"]);
                    response = new { result = Encode(result) };
                }
                catch (KimberliteException e)
                {
                    long stream = e.StreamId?.Value ?? 0;
                    response = new
                    {
                        error = Row(e.ErrorName, e.Detail, e.Retryable, (long)e.Reason, stream),
                    };
                }
                Console.WriteLine(JsonSerializer.Serialize(response));
            }
            return 0;
        }

        private static object?[] Row(params object?[] fields) => fields;

        private static object? Encode(object? value) => Fields(value) switch
        {
            byte[] data => new { hex = Convert.ToHexString(data).ToLowerInvariant() },
            double number => new { @float = number.ToString("R", CultureInfo.InvariantCulture) },
            StreamId id => id.Value,
            IEnumerable list and not string => list.Cast<object?>().Select(Encode).ToList(),
            _ => value,
        };

        private static object Contents(NewEvent e) =>
            Row(e.Data.ToArray(), e.Type, e.Subject, e.EventId, e.TimeNs, e.Metadata);

        private static object Stored(IEnumerable<Event> events, ScenarioArguments a) =>
            events.Select(e => a.Flag("count_only") ? null : Row(
                Contents(e.ToNewEvent()), e.Offset, e.TimestampNs, e.Stream, e.Position,
                e.WrittenBy, e.ActingFor, e.Purpose)).ToList();

        private static async Task<object> CallAsync(string op, ScenarioArguments a)
        {
            if (a.Has("subscription"))
            {
                return await CallSubscriptionAsync(op, a);
            }
            var c = op == "connect" ? await ConnectAsync(a) : Clients[a.Number("client")];
            c = a.Has("timeout_ms") ? c.WithTimeout(a.Duration("timeout_ms")) : c;
            c = a.Has("min_position") ? c.WithMinPosition(a.Number("min_position")) : c;
            switch (op)
            {
                case "connect" or "acting_for":
                    Clients[a.Number("handle")] = op == "connect"
                        ? c
                        : c.ActingFor(a.Text("user"), a.OptionalText("purpose"));
                    return Row();
                case "subscribe" or "follow" or "reader":
                    Subscriptions[a.Number("handle")] = (await OpenAsync(c, op, a), new());
                    return Row();
                case "close_client":
                    await c.CloseAsync();
                    return Row();
                case "create_stream":
                    var options = new CreateStreamOptions { ExactName = a.Flag("exact_name") };
                    var kind = (DataClass)a.Number("data_class");
                    return Row(await c.CreateStreamWithAsync(a.Text("name"), kind, options));
                case "read":
                    Page p = await c.ReadWithAsync(a.Stream("stream"), Read(a));
                    return Row(Stored(p, a), p.ResumeOffset, p.StreamEndOffset);
                case "read_all":
                    var events = new List<Event>();
                    await foreach (Event one in c.ReadAllWithAsync(a.Stream("stream"), Read(a)))
                    {
                        events.Add(one);
                    }
                    return Row(Stored(events, a));
                case "from_cloud_events":
                    return Row(NewEvent.FromCloudEvents(a.Text("json")).Select(Contents));
                case "to_cloud_events":
                    Page page = await c.ReadAsync(a.Stream("stream"));
                    return Row(page.Select(one => one.ToCloudEvent(a.Text("source"))));
                case "stream_info":
                    StreamInfo s = a.Has("name")
                        ? await c.GetStreamAsync(a.Text("name"))
                        : await c.GetStreamAsync(a.Stream("stream"));
                    return Row(
                        s.Id, s.Name, (long)s.DataClass, s.NextOffset, s.DataBytes, s.CreatedNs,
                        s.LastTimestampNs, s.Head.ToArray());
            }
            return await (op switch
            {
                "append" => AppendAsync(c, a),
                "transact" => TransactAsync(c, a),
                "query" => QueryAsync(c, a),
                "aggregate" => AggregateAsync(c, a),
                "consume" => ConsumeAsync(c, a),
                _ => CallAdminAsync(c, op, a),
            });
        }

        private static async Task<object> CallSubscriptionAsync(string op, ScenarioArguments a)
        {
            (Subscription source, List<Event> delivered) = Subscriptions[a.Number("subscription")];
            var (events, ends) = (new List<Event>(), new List<bool>());
            switch (op)
            {
                case "next_page":
                    Page? page = await source.NextPageAsync(a.Duration("timeout_ms"));
                    events.AddRange(page ?? Enumerable.Empty<Event>());
                    delivered.AddRange(events);
                    return Row(Stored(events, a), source.State.ToString());
                case "take":
                    await foreach (Event one in source)
                    {
                        events.Add(one);
                        ends.Add(source.AtTransactionEnd);
                        if (events.Count == a.Number("wanted"))
                        {
                            break;
                        }
                    }
                    return Row(Stored(events, a), ends, source.State.ToString());
                case "place":
                    return Row(source.Place.Position, source.Place.StreamId, source.Place.Offset);
                case "commit":
                    await ((NamedReader)source).CommitAsync(delivered[(int)a.Number("event")]);
                    return Row();
                default:
                    await source.DisposeAsync();
                    return Row();
            }
        }

        private static async Task<KimberliteClient> ConnectAsync(ScenarioArguments a)
        {
            var options = new KimberliteOptions(a.Texts("addresses").ToArray())
            {
                TenantId = a.Number("tenant"),
                AuthToken = a.Text("token") == "" ? null : a.Text("token"),
            };
            foreach (JsonProperty option in a["options"].Json.EnumerateObject())
            {
                options.Set(option.Name, a["options"][option.Name].Value()!);
            }
            return await KimberliteClient.ConnectAsync(options);
        }

        private static async Task<Subscription> OpenAsync(
            KimberliteClient c, string op, ScenarioArguments a)
        {
            var options = WithOptions(a, new SubscribeOptions());
            if (a.Filter() is { } filter)
            {
                options.Filter = filter;
            }
            if (op == "subscribe")
            {
                options.FromOffset = a.Number("from_offset");
                return await c.SubscribeWithAsync(a.Stream("stream"), options);
            }
            options.From = a.Flag("from_now") ? Place.Now : new Place(
                a.Number("from_position"), a.Stream("from_stream"), a.Number("from_offset"));
            return op == "follow"
                ? await c.FollowWithAsync(options)
                : await c.OpenReaderWithAsync(a.Text("name"), options);
        }

        private static ReadOptions Read(ScenarioArguments a)
        {
            var options = new ReadOptions
            {
                FromOffset = a.Number("from_offset"),
                MaxEvents = a.Number("max_events"),
                MaxBytes = a.Number("max_bytes"),
            };
            if (a.Filter() is { } filter)
            {
                options.Filter = filter;
            }
            return WithOptions(a, options);
        }

        private static AppendOptions Write(ScenarioArguments a) => WithOptions(a, new AppendOptions
        {
            ExpectedOffset = a.OptionalNumber("expected_offset"),
            Key = a.Has("producer_id")
                ? new AppendKey(a.Number("producer_id"), a.Number("sequence"))
                : null,
            Conditions = a.List("conditions", one => new SubjectCondition(
                one.Text("subject"), one.Number("offset"),
                one.Has("stream") ? one.Stream("stream") : null)
            {
                StreamName = one.Has("stream_name") ? one.Text("stream_name") : null,
            }),
        });

        private static async Task<object> AppendAsync(KimberliteClient c, ScenarioArguments a)
        {
            AppendResult r = a.Has("stream_name")
                ? await c.AppendNamedAsync(a.Text("stream_name"), a.NewEvents(), Write(a))
                : await c.AppendWithAsync(a.Stream("stream"), a.NewEvents(), Write(a));
            return Row(r.FirstOffset, r.Count, r.TimestampNs, r.Position, r.Repeated);
        }

        private static async Task<object> TransactAsync(KimberliteClient c, ScenarioArguments a)
        {
            var appends = a.List("appends", one => new StreamAppend(
                one.NameOrId(), one.NewEvents(), one.OptionalNumber("expected_offset")));
            var unchanged = a.List(
                "unchanged", one => new StreamOffset(one.NameOrId(), one.Number("offset")));
            TransactResult r = await c.TransactWithAsync(appends, Write(a), unchanged);
            return Row(r.FirstOffsets, r.Repeated, r.TimestampNs, r.Position);
        }

        private static async Task<object> QueryAsync(KimberliteClient c, ScenarioArguments a)
        {
            List<object?> values = a.List("params", one => one.Value());
            values.AddRange(a.Numbers("times").Select(ns => (object)Times.Of(ns)));
            At? at = a.Has("at_position") ? At.Position(a.Number("at_position"))
                : a.Has("at_timestamp_ns") ? At.TimestampNs(a.Number("at_timestamp_ns")) : null;
            var result = at is At then
                ? await c.QueryAtAsync(then, a.Text("sql"), values)
                : await c.QueryAsync(a.Text("sql"), values);
            var rows = result.Select(row => row.Columns.Select((_, index) => row[index]));
            var times = result.Take(a.Numbers("times").Count > 0 ? result.Count : 0)
                .Select(row => (row.GetDateTimeOffset(0) - DateTimeOffset.UnixEpoch).Ticks * 100);
            return Row(rows, result.Columns.Select(column => column.Name), result.Position, times);
        }

        private static async Task<object> ConsumeAsync(KimberliteClient c, ScenarioArguments a)
        {
            (long left, List<long> failing) = (a.Number("wanted"), a.Numbers("fail_offsets"));
            var (offsets, removed) = (new List<long>(), new List<object>());
            var (batches, identities) = (new List<int>(), new List<string?>());
            using var stop = new CancellationTokenSource();
            Task Count() => --left == 0 ? stop.CancelAsync() : Task.CompletedTask;
            async Task HandleAsync(IReadOnlyList<Event> events, CancellationToken token)
            {
                await Count();
                offsets.AddRange(events.Select(one => one.Offset));
                identities.AddRange(events.Select(one => one.Identity));
                batches.Add(events.Count);
                int index = failing.FindIndex(offset => events.Any(one => one.Offset == offset));
                if (index >= 0)
                {
                    failing.RemoveAt(index);
                    throw a.OptionalText("signal") switch
                    {
                        "retry_later" => new RetryLaterException(),
                        "park" => new ParkEventException(),
                        _ => new Exception("the scenario fails this call"),
                    };
                }
            }
            Task Forget(RemovalNotice notice, CancellationToken token)
            {
                removed.AddRange(notice.Ranges.Select(one => Row(one.FirstOffset, one.EndOffset)));
                return Count();
            }
            var options = new ConsumeOptions
            {
                Filter = a.Filter()!,
                Partitions = a.Number("partitions"),
                MaxAttempts = a.Number("max_attempts"),
                Backoff = a.Duration("backoff_ms"),
                MaxBackoff = a.Duration("max_backoff_ms"),
                HandlerTimeout = a.Duration("handler_timeout_ms"),
                BatchSize = a.Number("batch_size"),
                AcceptGap = a.Flag("accept_gap"),
                UnorderedStreams = a.Flag("unordered_streams"),
                OnRemoval = a.Flag("removals") ? Forget : null,
            };
            Task HandleOneAsync(Event one, CancellationToken token) =>
                HandleAsync(new[] { one }, token);
            await (options.BatchSize == 0
                ? c.ConsumeAsync(a.Text("name"), HandleOneAsync, options, stop.Token)
                : c.ConsumeBatchesAsync(a.Text("name"), HandleAsync, options, stop.Token));
            return Row(offsets, removed, batches, identities);
        }
    }
}

using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.Linq;
using System.Numerics;
using System.Threading.Tasks;
using static Kimberlite.Client.Tests.Scenarios.ScenarioValues;
using Result = System.Collections.Generic.Dictionary<string, object?>;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <summary>The operations of scenarios, performed through this SDK; each returns the fields of
    /// its result.</summary>
    internal sealed partial class ScenarioOperations : IAsyncDisposable
    {
        private static readonly Dictionary<string, DataClass> Classes = new Dictionary<string,
            DataClass>
        {
            ["PHI"] = DataClass.Phi,
            ["NonPHI"] = DataClass.NonPhi,
            ["Deidentified"] = DataClass.Deidentified,
        };

        private readonly Dictionary<string, KimberliteClient> clients =
            new Dictionary<string, KimberliteClient>();

        private readonly Dictionary<string, Subscription> subscriptions =
            new Dictionary<string, Subscription>();

        private readonly Dictionary<string, StreamId> streams = new Dictionary<string, StreamId>();

        internal Task<Result> RunAsync(string operation, ScenarioArguments arguments) =>
            operation switch
            {
                "connect" => ConnectAsync(arguments),
                "close" => CloseAsync(arguments),
                "create_stream" => CreateStreamAsync(arguments),
                "append" => AppendAsync(arguments),
                "append_with_key" => AppendAsync(arguments),
                "read" => ReadAsync(arguments, null),
                "read_all" => ReadAllAsync(arguments),
                "read_filtered" => ReadAsync(arguments, Filter(arguments)),
                "acting_for" => Task.FromResult(ActingFor(arguments)),
                "transact" => TransactAsync(arguments),
                "follow" => FollowAsync(arguments),
                "reader" => OpenReaderAsync(arguments),
                "place" => Task.FromResult(PlaceOf(arguments)),
                "consume" => ConsumeAsync(arguments),
                "commit" => CommitAsync(arguments),
                "subscribe" => SubscribeAsync(arguments),
                "next" => NextAsync(arguments),
                "take" => TakeAsync(arguments),
                "from_cloud_events" => Task.FromResult(FromCloudEvents(arguments)),
                "to_cloud_events" => ToCloudEventsAsync(arguments),
                "query" => QueryAsync(arguments),
                "stream_info" => StreamInfoAsync(arguments),
                _ => AdminAsync(operation, arguments),
            };

        private static T Named<T>(Dictionary<string, T> all, string name, string what)
            where T : notnull =>
            all.TryGetValue(name, out T? one)
                ? one
                : throw new ScenarioException($"there is no {what} {name}");

        private KimberliteClient Client(ScenarioArguments arguments)
        {
            KimberliteClient client = Named(clients, arguments.Text("client", "main"), "client");
            object? timeout = arguments.Take("timeout_ms");
            return timeout == null
                ? client
                : client.WithTimeout(TimeSpan.FromMilliseconds(
                    ScenarioArguments.Number(timeout, "timeout_ms")));
        }

        /// <summary>Returns a stream's id, given its name in this scenario or its number.</summary>
        private StreamId StreamOf(object? value) => value is string name
            ? Named(streams, name, "stream")
            : new StreamId(ScenarioArguments.Number(value, "stream"));

        private StreamId Stream(ScenarioArguments arguments) => StreamOf(arguments.Need("stream"));

        private async Task<Result> ConnectAsync(ScenarioArguments arguments)
        {
            string name = arguments.Text("client");
            var options = new KimberliteOptions(
                arguments.List("addresses").Select(address => $"{address}").ToArray())
            {
                TenantId = arguments.Number("tenant"),
            };
            string token = arguments.Text("token");
            if (token.Length > 0)
            {
                options.AuthToken = token;
            }
            foreach ((string option, object? value) in arguments.Map("options"))
            {
                options.Set(option, value is BigInteger
                    ? ScenarioArguments.Number(value, option)
                    : value!);
            }
            arguments.Done();
            clients[name] = await KimberliteClient.ConnectAsync(options);
            return new Result();
        }

        private async Task<Result> CloseAsync(ScenarioArguments arguments)
        {
            object? subscription = arguments.Take("subscription");
            string client = arguments.Text("client", "main");
            arguments.Done();
            if (subscription == null)
            {
                await Named(clients, client, "client").CloseAsync();
            }
            else
            {
                await Named(subscriptions, $"{subscription}", "subscription").DisposeAsync();
            }
            return new Result();
        }

        private async Task<Result> CreateStreamAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            string name = arguments.Text("name");
            object? value = arguments.Need("data_class");
            var options =
                new CreateStreamOptions { ExactName = arguments.Take("exact_name") is true };
            arguments.Done();
            DataClass dataClass = value is string text
                ? Named(Classes, text, "data class")
                : (DataClass)ScenarioArguments.Number(value, "data_class");
            StreamId stream = await client.CreateStreamWithAsync(name, dataClass, options);
            streams[name] = stream;
            return new Result { ["stream_id"] = Unsigned(stream.Value) };
        }

        /// <summary>Takes the events, and returns a function that gives a range of them: plain
        /// bytes, unless the step has attributes.</summary>
        private static Func<Range, Events> NewEvents(ScenarioArguments arguments)
        {
            byte[][] datas = arguments.List("events").Select(one => ((Blob)one!).Data).ToArray();
            var lists = new[] { "types", "subjects", "event_ids", "times", "metadata" }
                .ToDictionary(key => key, key => (List<object?>?)arguments.Take(key));
            if (lists.Values.All(list => list == null))
            {
                return range => datas[range];
            }
            return range => datas.Select((data, i) =>
            {
                string? Text(string key) => (string?)lists[key]?.ElementAtOrDefault(i);
                return new NewEvent(data, Text("types"), Text("subjects"), Text("event_ids"))
                    .WithTimeNs((long?)(BigInteger?)lists["times"]?.ElementAtOrDefault(i))
                    .WithMetadata(Text("metadata"));
            }).ToArray()[range];
        }

        private async Task<Result> AppendAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            object? stream = arguments.Need("stream");
            Events events = NewEvents(arguments)(..);
            AppendOptions options = WriteOptions(arguments);
            options.ExpectedOffset = OptionalNumber(arguments, "expected_offset");
            arguments.Done();
            AppendResult result = options.CreateStream != null && stream is string name
                ? await client.AppendNamedAsync(name, events, options)
                : await client.AppendWithAsync(StreamOf(stream), events, options);
            return new Result
            {
                ["repeated"] = result.Repeated,
                ["first_offset"] = Unsigned(result.FirstOffset),
                ["count"] = Unsigned(result.Count),
                ["timestamp_ns"] = Unsigned(result.TimestampNs),
                ["position"] = Unsigned(result.Position),
            };
        }

        private static Result All(List<Event> events)
        {
            Result fields = All(events.Select(one => one.ToNewEvent()).ToArray());
            fields["offsets"] = events.Select(one => (object?)Unsigned(one.Offset)).ToList();
            fields["timestamps"] =
                events.Select(one => (object?)Unsigned(one.TimestampNs)).ToList();
            List<object?> Column(Func<Event, object?> value) => events.Select(value).ToList();
            fields["streams"] = Column(one => one.Stream);
            fields["positions"] = Column(one => (BigInteger?)one.Position);
            fields["written_by"] = Column(one => one.WrittenBy);
            fields["acting_for"] = Column(one => one.ActingFor);
            fields["purposes"] = Column(one => one.Purpose);
            return fields;
        }

        private static Result All(NewEvent[] events)
        {
            List<object?> Column(Func<NewEvent, object?> value) => events.Select(value).ToList();
            return new Result
            {
                ["count"] = Unsigned(events.Length),
                ["events"] = Column(one => new Blob(one.Data.Span)),
                ["types"] = Column(one => one.Type),
                ["subjects"] = Column(one => one.Subject),
                ["event_ids"] = Column(one => one.EventId),
                ["times"] = Column(one => (BigInteger?)one.TimeNs),
                ["metadata"] = Column(one => one.Metadata),
            };
        }

        private static Result FromCloudEvents(ScenarioArguments arguments)
        {
            string json = arguments.Text("json");
            arguments.Done();
            NewEvent[] events = NewEvent.FromCloudEvents(json);
            Result fields = All(events);
            fields["offsets"] = events.Select((_, i) => (object?)Unsigned(i)).ToList();
            return fields;
        }

        private async Task<Result> ToCloudEventsAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            StreamId stream = Stream(arguments);
            string source = arguments.Text("source");
            arguments.Done();
            Page page = await client.ReadAsync(stream);
            return new Result
            {
                ["lines"] = page.Select(one => (object?)one.ToCloudEvent(source)).ToList(),
            };
        }

        private static long? OptionalNumber(ScenarioArguments arguments, string key) =>
            arguments.Take(key) is { } value ? ScenarioArguments.Number(value, key) : (long?)null;

        private static ReadOptions Reading(
            ScenarioArguments arguments, string limit, EventFilter? filter) =>
            WithOptions(arguments, new ReadOptions
            {
                FromOffset = arguments.Number("from_offset", 0),
                MaxEvents = arguments.Number(limit, (long)Abi.ReadEvents),
                MaxBytes = arguments.Number("max_bytes", 0),
                Filter = filter,
            });

        private async Task<Result> ReadAsync(ScenarioArguments arguments, EventFilter? filter)
        {
            KimberliteClient client =
                Client(arguments).WithMinPosition(arguments.Number("min_position", 0));
            StreamId stream = Stream(arguments);
            ReadOptions options = Reading(arguments, "max_events", filter);
            arguments.Done();
            Page page = await client.ReadWithAsync(stream, options);
            Result fields = All(page.ToList());
            fields["next_offset"] = Unsigned(page.NextOffset);
            fields["resume_offset"] = Unsigned(page.ResumeOffset);
            fields["stream_end_offset"] = Unsigned(page.StreamEndOffset);
            return fields;
        }

        private async Task<Result> ReadAllAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            StreamId stream = Stream(arguments);
            EventFilter filter = Filter(arguments);
            ReadOptions options =
                Reading(arguments, "page_events", filter == EventFilter.All ? null : filter);
            arguments.Done();
            var events = new List<Event>();
            await foreach (Event one in client.ReadAllWithAsync(stream, options))
            {
                events.Add(one);
            }
            return All(events);
        }

        private static SubscribeOptions Subscribing(
            ScenarioArguments arguments, EventFilter? filter, Place from) =>
            WithOptions(arguments, new SubscribeOptions { Filter = filter, From = from });

        private async Task<Result> SubscribeAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            StreamId stream = Stream(arguments);
            long from = arguments.Number("from_offset", 0);
            string name = arguments.Text("subscription", "sub");
            EventFilter filter = Filter(arguments);
            SubscribeOptions options =
                Subscribing(arguments, filter == EventFilter.All ? null : filter, default);
            options.FromOffset = from;
            arguments.Done();
            subscriptions[name] = await client.SubscribeWithAsync(stream, options);
            return new Result();
        }

        private async Task<Result> NextAsync(ScenarioArguments arguments)
        {
            Subscription subscription = SubscriptionOf(arguments);
            long wanted = arguments.Number("wanted", 1);
            TimeSpan limit = TimeSpan.FromMilliseconds(arguments.Number("timeout_ms", 10_000));
            arguments.Done();
            var clock = Stopwatch.StartNew();
            List<Event> events = lastEvents[subscription] = new List<Event>();
            while (events.Count < wanted)
            {
                TimeSpan left = limit - clock.Elapsed;
                if (left <= TimeSpan.Zero && events.Count > 0)
                {
                    break;
                }
                Page? page =
                    await subscription.NextPageAsync(left > TimeSpan.Zero ? left : TimeSpan.Zero);
                if (page == null)
                {
                    break;
                }
                events.AddRange(page);
            }
            Result fields = All(events);
            fields["state"] = subscription.State.ToString();
            return fields;
        }

        private async Task<Result> TakeAsync(ScenarioArguments arguments)
        {
            Subscription subscription = SubscriptionOf(arguments);
            long wanted = arguments.Number("wanted", 1);
            arguments.Done();
            var events = new List<Event>();
            var ends = new List<object?>();
            await foreach (Event one in subscription)
            {
                events.Add(one);
                ends.Add(subscription.AtTransactionEnd);
                if (events.Count == wanted)
                {
                    Result fields = All(events);
                    fields["state"] = subscription.State.ToString();
                    fields["transaction_ends"] = ends;
                    return fields;
                }
            }
            throw new ClosedException("the loop ended");
        }

        private async Task<Result> QueryAsync(ScenarioArguments arguments)
        {
            KimberliteClient client =
                Client(arguments).WithMinPosition(arguments.Number("min_position", 0));
            string sql = arguments.Text("sql");
            var values = (List<object?>?)arguments.Take("params") ?? new List<object?>();
            List<object?> parameters = values.Select(value => value switch
            {
                BigInteger number => (long)number,
                Blob data => data.Data,
                _ => value,
            }).ToList();
            var times = (List<object?>?)arguments.Take("times") ?? new List<object?>();
            parameters.AddRange(times.Select(
                time => (object)Times.Of(ScenarioArguments.Number(time, "times"))));
            object? position = arguments.Take("at_position");
            object? time = arguments.Take("at_timestamp_ns");
            arguments.Done();
            At? at = position != null
                ? At.Position(ScenarioArguments.Number(position, "at_position"))
                : time != null
                    ? At.TimestampNs(ScenarioArguments.Number(time, "at_timestamp_ns"))
                    : (At?)null;
            QueryResult<Row> result = at is At then
                ? await client.QueryAtAsync(then, sql, parameters)
                : await client.QueryAsync(sql, parameters);
            var fields = new Result
            {
                ["rows"] = Unsigned(result.Count),
                ["values"] = result.Select(row => (object?)Values(row)).ToList(),
                ["columns"] = result.Columns.Select(column => (object?)column.Name).ToList(),
                ["position"] = Unsigned(result.Position),
            };
            if (times.Count > 0)
            {
                fields["times"] = result.Select(row => (object?)Time(row)).ToList();
            }
            return fields;
        }

        /// <summary>Returns a row's first value as a time, in nanoseconds.</summary>
        private static List<object?> Time(Row row)
        {
            long ticks = (row.GetDateTimeOffset(0) - DateTimeOffset.UnixEpoch).Ticks;
            return new List<object?> { new BigInteger(ticks) * 100 };
        }

        private static List<object?> Values(Row row) =>
            Enumerable.Range(0, row.Columns.Count).Select(column => Cell(row[column])).ToList();

        private async Task<Result> StreamInfoAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            object? name = arguments.Take("name");
            StreamId stream = name == null ? Stream(arguments) : default;
            arguments.Done();
            StreamInfo info = name == null
                ? await client.GetStreamAsync(stream)
                : await client.GetStreamAsync($"{name}");
            return new Result
            {
                ["stream_id"] = Unsigned(info.Id.Value),
                ["name"] = info.Name,
                ["data_class"] = Classes.First(one => one.Value == info.DataClass).Key,
                ["next_offset"] = Unsigned(info.NextOffset),
                ["data_bytes"] = Unsigned(info.DataBytes),
                ["created_ns"] = Unsigned(info.CreatedNs),
                ["last_timestamp_ns"] = Unsigned(info.LastTimestampNs),
                ["head"] = new Blob(info.Head.Span),
            };
        }

        public async ValueTask DisposeAsync()
        {
            foreach (Subscription subscription in subscriptions.Values)
            {
                await subscription.DisposeAsync();
            }
            foreach (KimberliteClient client in clients.Values)
            {
                await client.DisposeAsync();
            }
        }
    }
}

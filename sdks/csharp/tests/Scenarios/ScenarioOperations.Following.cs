using System;
using System.Collections.Generic;
using System.Linq;
using System.Numerics;
using System.Threading.Tasks;
using static Kimberlite.Client.Tests.Scenarios.ScenarioValues;
using Result = System.Collections.Generic.Dictionary<string, object?>;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <content>Filters, people, transactions, followers and named readers.</content>
    internal sealed partial class ScenarioOperations
    {
        /// <summary>The events of each subscription's last step <c>next</c>.</summary>
        private readonly Dictionary<Subscription, List<Event>> lastEvents =
            new Dictionary<Subscription, List<Event>>();

        private static List<object?> Optional(ScenarioArguments arguments, string key) =>
            (List<object?>?)arguments.Take(key) ?? new List<object?>();

        /// <summary>Takes types and subjects; <see cref="EventFilter.All"/> if there are
        /// none.</summary>
        private static EventFilter Filter(ScenarioArguments arguments)
        {
            EventFilter filter = EventFilter.All;
            if (arguments.Take("with_types") is List<object?> types)
            {
                filter = filter.WithTypes(types.Cast<string>());
            }
            return arguments.Take("with_subjects") is List<object?> subjects
                ? filter.WithSubjects(subjects.Cast<string>())
                : filter;
        }

        private static EventFilter StreamFilter(ScenarioArguments arguments)
        {
            EventFilter filter = Filter(arguments).WithPrefix(arguments.Text("prefix", ""));
            return arguments.Take("data_classes") is List<object?> names
                ? filter.WithDataClasses(names.Select(one => Named(Classes, $"{one}", "class")))
                : filter;
        }

        private static Place Start(ScenarioArguments arguments, StreamId stream, long offset)
        {
            var place = new Place(arguments.Number("from_position", 0), stream, offset);
            return arguments.Take("from_now") is true ? Place.Now : place;
        }

        private Subscription SubscriptionOf(ScenarioArguments arguments) =>
            Named(subscriptions, arguments.Text("subscription", "sub"), "subscription");

        /// <summary>Takes the options that appends and transactions share.</summary>
        private AppendOptions WriteOptions(ScenarioArguments arguments)
        {
            List<object?> offsets = Optional(arguments, "condition_offsets");
            List<object?> names = Optional(arguments, "condition_streams");
            return WithOptions(arguments, new AppendOptions
            {
                Key = OptionalNumber(arguments, "producer_id") is long producer
                    ? new AppendKey(producer, arguments.Number("sequence"))
                    : (AppendKey?)null,
                Conditions = Optional(arguments, "condition_subjects")
                    .Select((subject, i) => new SubjectCondition(
                        (string)subject!,
                        ScenarioArguments.Number(offsets[i], "condition_offsets"),
                        i < names.Count ? StreamOf(names[i]) : (StreamId?)null))
                    .ToList(),
            });
        }

        private Result ActingFor(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            string user = arguments.Text("user");
            var purpose = (string?)arguments.Take("purpose");
            string name = arguments.Text("as");
            arguments.Done();
            clients[name] = client.ActingFor(user, purpose);
            return new Result();
        }

        private List<StreamAppend> Appends(ScenarioArguments arguments)
        {
            Func<Range, Events> events = NewEvents(arguments);
            List<object?> counts = arguments.List("counts");
            List<object?> offsets = Optional(arguments, "offsets");
            var appends = new List<StreamAppend>();
            int start = 0;
            foreach (object? stream in arguments.List("streams"))
            {
                int end = start + (int)ScenarioArguments.Number(counts[appends.Count], "counts");
                var expected = (long?)(BigInteger?)offsets.ElementAtOrDefault(appends.Count);
                appends.Add(new StreamAppend(StreamOf(stream), events(start..end), expected));
                start = end;
            }
            return appends;
        }

        private async Task<Result> TransactAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            List<StreamAppend> appends = Appends(arguments);
            List<object?> offsets = Optional(arguments, "unchanged_offsets");
            List<StreamOffset> unchanged = Optional(arguments, "unchanged_streams")
                .Select((stream, i) => new StreamOffset(
                    StreamOf(stream), ScenarioArguments.Number(offsets[i], "unchanged_offsets")))
                .ToList();
            AppendOptions options = WriteOptions(arguments);
            arguments.Done();
            TransactResult result = await client.TransactWithAsync(appends, options, unchanged);
            return new Result
            {
                ["repeated"] = result.Repeated,
                ["first_offsets"] =
                    result.FirstOffsets.Select(one => (object?)Unsigned(one)).ToList(),
                ["timestamp_ns"] = Unsigned(result.TimestampNs),
                ["position"] = Unsigned(result.Position),
            };
        }

        private async Task<Result> FollowAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            string name = arguments.Text("subscription", "sub");
            EventFilter filter = StreamFilter(arguments);
            StreamId stream = StreamOf(arguments.Take("from_stream") ?? BigInteger.Zero);
            Place from = Start(arguments, stream, arguments.Number("from_offset", 0));
            SubscribeOptions options = Subscribing(arguments, filter, from);
            arguments.Done();
            subscriptions[name] = await client.FollowWithAsync(options);
            return new Result();
        }

        private async Task<Result> OpenReaderAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            string name = arguments.Text("subscription", "sub");
            string reader = arguments.Text("name");
            EventFilter filter = StreamFilter(arguments);
            Place from = Start(arguments, default, 0);
            SubscribeOptions options = Subscribing(arguments, filter, from);
            arguments.Done();
            subscriptions[name] = await client.OpenReaderWithAsync(reader, options);
            return new Result();
        }

        private Result PlaceOf(ScenarioArguments arguments)
        {
            Place place = SubscriptionOf(arguments).Place;
            arguments.Done();
            return new Result
            {
                ["position"] = Unsigned(place.Position),
                ["stream_id"] = Unsigned(place.StreamId.Value),
                ["next_offset"] = Unsigned(place.Offset),
            };
        }

        private async Task<Result> CommitAsync(ScenarioArguments arguments)
        {
            var reader = (NamedReader)SubscriptionOf(arguments);
            Event one = lastEvents[reader][(int)arguments.Number("event")];
            arguments.Done();
            await reader.CommitAsync(one);
            return new Result();
        }
    }
}

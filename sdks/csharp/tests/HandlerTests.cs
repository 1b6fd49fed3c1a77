using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>The signals, deadlines and batches of a worker's handler.</summary>
    public sealed class HandlerTests
    {
        private readonly List<string> errors = new();
        private readonly ConsumeOptions options;
        private KimberliteClient client = null!;
        private StreamId stream;
        private long end;

        public HandlerTests() => options = new ConsumeOptions
        {
            MaxAttempts = 2,
            Backoff = TimeSpan.FromMilliseconds(1),
            OnError = (e, one) => errors.Add($"{one.Offset} {e.GetType().Name}"),
        };

        /// <summary>Appends events of these types, each for its own subject.</summary>
        private async Task<KimberliteClient> OpenAsync(params string[] types)
        {
            client = await KimberliteClient.ConnectAsync("memory:?allow_removal=true");
            stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            var events = types.Select((type, i) => new NewEvent("{}", type, $"s{i}"));
            await client.AppendAsync(stream, events.ToArray());
            // A wait for the position of a parked event would not end.
            StreamId other = await client.CreateStreamAsync("other", DataClass.NonPhi);
            end = (await client.AppendAsync(other, new NewEvent("{}", "unselected"))).Position;
            options.Filter = EventFilter.All.WithTypes(types.Distinct());
            return client;
        }

        /// <summary>Runs a worker past all events, and returns the parked ones.</summary>
        private async Task<IEnumerable<string>> RunAsync(Func<CancellationToken, Task> consume)
        {
            using var stop = new CancellationTokenSource();
            Task worker = consume(stop.Token);
            await await Task.WhenAny(worker, client.WaitForReaderAsync("g", end));
            Check.True(!worker.IsCompleted, "the worker ended without a stop");
            stop.Cancel();
            await worker;
            return (await client.GroupStatusAsync("g")).Parked.OrderBy(one => one.Offset)
                .Select(one => $"{one.Offset} {one.ErrorType} {one.Attempts}");
        }

        private Task<IEnumerable<string>> EachAsync(Func<Event, CancellationToken, Task> handler) =>
            RunAsync(stop => client.ConsumeAsync("g", handler, options, stop));

        private Task<IEnumerable<string>> BatchesAsync(
            Func<IReadOnlyList<Event>, CancellationToken, Task> handler) =>
            RunAsync(stop => client.ConsumeBatchesAsync("g", handler, options, stop));

        /// <summary>An outage never counts, and a park needs one attempt. OnError sees the signals,
        /// and the group stores their causes.</summary>
        [Test]
        public async Task HandlersSignal()
        {
            await using var _ = await OpenAsync("outage", "caused", "plain");
            int outages = 4;
            var parked = await EachAsync((one, _) => one.Type switch
            {
                "outage" when outages-- > 0 => throw new RetryLaterException(new IOException()),
                "caused" => Task.FromException(new ParkEventException(new FormatException())),
                "plain" => throw new ParkEventException("personal data"),
                _ => Task.CompletedTask,
            });
            Check.Same(new[] { "1 FormatException 1", "2 ParkEventException 1" }, parked);
            Check.Equal(4, errors.Count(error => error == "0 RetryLaterException"));
            Check.Equal(6, errors.Count);
        }

        /// <summary>A signal from OnError decides the outcome, and the worker continues.</summary>
        [Test]
        public async Task OnErrorClassifies()
        {
            await using var _ = await OpenAsync("outage", "plain", "overruled");
            options.OnError = (e, one) => throw (one.Type switch
            {
                "outage" => new RetryLaterException(e),
                "plain" => new ParkEventException(),
                _ => (Exception)new ParkEventException(e),
            });
            int outages = 4;
            var parked = await EachAsync((one, _) => one.Type switch
            {
                "outage" => outages-- > 0 ? throw new IOException() : Task.CompletedTask,
                "plain" => throw new FormatException(),
                _ => throw new RetryLaterException(new IOException()),
            });
            Check.Same(new[] { "1 FormatException 1", "2 IOException 1" }, parked);
            Check.Equal(-1, outages);
        }

        /// <summary>The deadline cancels each call's own token, even that of a blocking handler,
        /// and is never mistaken for a stop.</summary>
        [Test]
        public async Task DeadlineInterrupts()
        {
            await using var _ = await OpenAsync("awaits", "blocks");
            options.HandlerTimeout = TimeSpan.FromMilliseconds(5);
            var tokens = new List<CancellationToken>();
            int running = 0;
            var parked = await EachAsync(async (one, token) =>
            {
                Check.Equal(1, Interlocked.Increment(ref running));
                tokens.Add(token);
                if (one.Type == "blocks")
                {
                    token.WaitHandle.WaitOne();
                }
                await Task.WhenAny(Task.Delay(Timeout.Infinite, token));
                await client.ListReadersAsync();
                Interlocked.Decrement(ref running);
                token.ThrowIfCancellationRequested();
            });
            Check.Same(new[] { "0 HandlerTimeout 2", "1 HandlerTimeout 2" }, parked);
            Check.Equal((tokens.Count, 0), (tokens.Distinct().Count(), running));
        }

        /// <summary>A stop also reaches a handler that has a deadline, and is no failure.</summary>
        [Test]
        public async Task StopPrecedesDeadline()
        {
            await using var _ = await OpenAsync("paid");
            options.HandlerTimeout = TimeSpan.FromHours(1);
            using var stop = new CancellationTokenSource();
            Task Handle(Event one, CancellationToken token)
            {
                stop.Cancel();
                return Task.Delay(Timeout.Infinite, token);
            }
            await client.ConsumeAsync("g", Handle, options, stop.Token);
            Check.Equal(0, errors.Count);
        }

        /// <summary>A batch has 100 events by default, and the caller's options are
        /// unchanged.</summary>
        [Test]
        public async Task BatchesHaveADefaultSize()
        {
            await using var _ = await OpenAsync(Enumerable.Repeat("paid", 150).ToArray());
            var sizes = new List<int>();
            await BatchesAsync((events, _) => Task.Run(() => sizes.Add(events.Count)));
            Check.Same(new[] { 100, 50 }, sizes);
            Check.Equal(0, options.BatchSize);
        }

        /// <summary>A codec omits ignored events and empty batches. An undecodable event fails its
        /// batch, and is then parked alone.</summary>
        [Test]
        public async Task DecodesBatches()
        {
            await using var _ = await OpenAsync(
                "paid", "noise", "paid", "noise", "noise", "noise", "paid", "unknown", "paid");
            (options.BatchSize, options.MaxAttempts) = (3, 1);
            var codec = new EventCodec<Paid>(JsonEventFormat.FromReflection())
                .WithType<Paid>("paid").WithIgnored("noise");
            var calls = new List<string>();
            var parked = await BatchesAsync(codec.BatchHandler((pairs, _) => Task.Run(() =>
                calls.Add(string.Join(" ", pairs.Select(pair => pair.Event.Offset))))));
            Check.Same(new[] { "0 2", "6", "8" }, calls.OrderBy(call => call));
            Check.Same(new[] { "6 EventDecodeException", "7 EventDecodeException" }, errors);
            Check.Same(new[] { "7 EventDecodeException 1" }, parked);
            Check.Throws<InvalidArgumentException>(() => codec.BatchHandler(null!));
        }

        /// <summary>A removal notice goes to OnRemoval, and never into a batch.</summary>
        [Test]
        public async Task BatchesExcludeNotices()
        {
            await using var _ = await OpenAsync("paid", "paid");
            var (types, removed) = (new List<string?>(), new List<long>());
            options.OnRemoval = (notice, _) =>
                Task.Run(() => removed.Add(notice.Ranges.Single().FirstOffset));
            Task Handle(IReadOnlyList<Event> events, CancellationToken token) =>
                Task.Run(() => types.AddRange(events.Select(one => one.Type)));
            await BatchesAsync(Handle);
            await client.EraseSubjectAsync("ticket", "s1", new EraseSubjectOptions());
            end = (await client.AppendAsync(stream, new NewEvent("{}", "paid"))).Position;
            await BatchesAsync(Handle);
            Check.Same(new[] { 1L }, removed);
            Check.Same(new[] { "paid", "paid", "paid" }, types);
        }

        private sealed class Paid
        {
        }
    }
}

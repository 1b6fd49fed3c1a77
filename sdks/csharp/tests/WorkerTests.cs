using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>How ConsumeAsync stops, and what it does with a handler's errors.</summary>
    public sealed class WorkerTests
    {
        private static readonly ConsumeOptions Park =
            new ConsumeOptions { MaxAttempts = 1, UnorderedStreams = true };

        private static Task Accept(Event one, CancellationToken stop) => Task.CompletedTask;

        private static async Task<KimberliteClient> OpenAsync()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            foreach (string type in new[] { "paid", "unknown", "noise", "paid" })
            {
                await client.AppendAsync(stream, new NewEvent("{}", type));
            }
            return client;
        }

        /// <summary>Stops during the group's next event, which then succeeds or fails.</summary>
        private static async Task<long> NextAsync(KimberliteClient client, bool succeeds = true)
        {
            using var stop = new CancellationTokenSource();
            var seen = new List<long>();
            async Task HandleAsync(Event one, CancellationToken token)
            {
                stop.Cancel();
                await Task.Yield();
                seen.Add(one.Offset);
                await Task.Delay(0, succeeds ? default : token);
            }
            await client.ConsumeAsync("g", HandleAsync, Park, stop.Token);
            Check.Equal(0, (await client.GroupStatusAsync("g")).Workers);
            return seen.Single();
        }

        /// <summary>A stop waits for the handler, and only its success counts.</summary>
        [Test]
        public async Task StopsDuringAHandler()
        {
            await using KimberliteClient client = await OpenAsync();
            await client.ConsumeAsync("g", Accept, null, new CancellationToken(true));
            Check.Equal(0, await NextAsync(client, succeeds: false));
            Check.Equal(0, await NextAsync(client));
            Check.Equal(1, await NextAsync(client));
        }

        /// <summary>In a backlog, pages have previews. A failure and a stop apply to the delivered
        /// event, and each event is handled once, in order per subject.</summary>
        [Test]
        public async Task HandlesPreviews()
        {
            (KimberliteClient opened, StreamId stream) = await ClientTests.OpenAsync();
            await using KimberliteClient client = opened;
            long[] offsets = Enumerable.Range(0, 300).Select(offset => (long)offset).ToArray();
            NewEvent[] events =
                offsets.Select(offset => new NewEvent("x", subject: $"p/{offset % 7}")).ToArray();
            await client.AppendAsync(stream, events);
            var handled = new List<long>();
            var failed = new List<long>();
            var options = new ConsumeOptions
            {
                Backoff = TimeSpan.FromMilliseconds(1),
                OnError = (_, one) => failed.Add(one.Offset),
            };
            foreach (int limit in new[] { 200, 300 })
            {
                using var stop = new CancellationTokenSource(TimeSpan.FromMinutes(1));
                Task Handle(Event one, CancellationToken token)
                {
                    if (one.Offset == 150 && failed.Count == 0)
                    {
                        throw new FormatException();
                    }
                    handled.Add(one.Offset);
                    if (handled.Count == limit)
                    {
                        stop.Cancel();
                    }
                    return Task.CompletedTask;
                }
                await client.ConsumeAsync("g", Handle, options, stop.Token);
                Check.Equal(limit, handled.Count);
            }
            // The sort is stable, so it keeps the order within each subject.
            Check.Same(offsets.OrderBy(at => at % 7), handled.OrderBy(at => at % 7));
            Check.Same(new[] { 150L }, failed);
        }

        /// <summary>An idle worker ends with its token, and fails with its client.</summary>
        [Test]
        public async Task EndsWhileIdle()
        {
            await using KimberliteClient client = await OpenAsync();
            using var stop = new CancellationTokenSource();
            var options = new ConsumeOptions { OnState = _ => stop.CancelAfter(1) };
            await client.ConsumeAsync("a", Accept, options, stop.Token);
            options.OnState = _ => Task.Run(() => client.Dispose());
            await Check.ThrowsAsync<ClosedException>(
                () => client.ConsumeAsync("b", Accept, options));
        }

        /// <summary>An exception from OnError commits only earlier events.</summary>
        [Test]
        public async Task EndsWithAFatalError()
        {
            await using KimberliteClient client = await OpenAsync();
            var options = new ConsumeOptions { MaxAttempts = 1, OnError = (e, _) => throw e };
            static Task Handle(Event one, CancellationToken stop) =>
                one.Offset == 0 ? Task.CompletedTask : throw new FormatException();
            await Check.ThrowsAsync<FormatException>(
                () => client.ConsumeAsync("g", Handle, options));
            Check.Equal(1, await NextAsync(client));
        }

        /// <summary>A handler's own timeout and an undecodable event are failures. By default,
        /// their types are written to standard error.</summary>
        [Test]
        public async Task ParksFailures()
        {
            await using KimberliteClient client = await OpenAsync();
            using var stop = new CancellationTokenSource();
            var codec = new EventCodec<Paid>(JsonEventFormat.FromReflection())
                .WithType<Paid>("paid").WithIgnored("noise");
            Task Handle(Paid paid, Event one, CancellationToken token)
            {
                if (one.Offset == 3)
                {
                    stop.Cancel();
                }
                throw new TaskCanceledException("personal data");
            }
            using var output = new StringWriter();
            TextWriter original = Console.Error;
            Console.SetError(output);
            try
            {
                await client.ConsumeAsync("g", codec.Handler(Handle), Park, stop.Token);
            }
            finally
            {
                Console.SetError(original);
            }
            Check.Equal(true, output.ToString().Contains("TaskCanceledException at offset 0"));
            Check.Equal(false, output.ToString().Contains("personal"));
            Check.Same(
                new[] { "TaskCanceledException", "EventDecodeException" },
                (await client.GroupStatusAsync("g")).Parked.Select(one => one.ErrorType));
        }

        /// <summary>Invalid arguments are rejected.</summary>
        [Test]
        public async Task RejectsInvalidArguments()
        {
            await using KimberliteClient client = await OpenAsync();
            var negative = new ConsumeOptions { Backoff = TimeSpan.FromTicks(-1) };
            foreach (Task call in new[]
            {
                client.ConsumeAsync(null!, Accept),
                client.ConsumeAsync("g", null!),
                client.ConsumeAsync("g", Accept, negative),
                client.ConsumeAsync("g", Accept, new ConsumeOptions { BatchSize = 1 }),
                client.ConsumeBatchesAsync(null!, (_, _) => Task.CompletedTask),
                client.ConsumeBatchesAsync(
                    "g", (_, _) => Task.CompletedTask, new ConsumeOptions { BatchSize = -1 }),
                client.ConsumeAsync(
                    "g", Accept, new ConsumeOptions { HandlerTimeout = TimeSpan.MaxValue }),
            })
            {
                await Check.ThrowsAsync<InvalidArgumentException>(() => call);
            }
        }

        /// <summary>A filter by type also selects the old types that convert to it, and no others.
        /// </summary>
        [Test]
        public async Task IncludesUpcastTypes()
        {
            (KimberliteClient opened, StreamId stream) = await ClientTests.OpenAsync();
            await using KimberliteClient client = opened;
            foreach (string type in new[] { "v1", "settled", "paid", "billed" })
            {
                await client.AppendAsync(stream, new NewEvent("{}", type));
            }
            var codec = new EventCodec<object>(JsonEventFormat.FromReflection())
                .WithType<Billed>("billed").WithType<Paid>("paid")
                .WithUpcaster<Paid>("v1", _ => new Billed())
                .WithUpcaster<Paid>("settled", old => old);
            using var stop = new CancellationTokenSource();
            var seen = new List<string?>();
            Task Handle(object value, Event one, CancellationToken token)
            {
                seen.Add(one.Type);
                if (one.Type == "billed")
                {
                    stop.Cancel();
                }
                return Task.CompletedTask;
            }
            var options = new ConsumeOptions { Filter = EventFilter.All.WithTypes("billed") };
            await client.ConsumeAsync("g", codec.Handler(Handle), options, stop.Token);
            Check.Equal("v1 billed", string.Join(" ", seen));
        }

        private sealed class Billed
        {
        }

        private sealed class Paid
        {
        }
    }
}

using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of the consumer contract.</summary>
    public sealed class ConsumerTests
    {
        private static readonly TimeSpan Forever = Timeout.InfiniteTimeSpan;
        private static readonly string[] Three = { "a", "b", "c" };

        private static Task Throws<T>(IAsyncEnumerator<Event> events)
            where T : Exception => Check.ThrowsAsync<T>(() => events.MoveNextAsync().AsTask());

        /// <summary>Buffered events are not delivered after any kind of stop, and only disposing
        /// the subscription ends a loop normally.</summary>
        [Test]
        public async Task NothingIsDeliveredAfterAStop()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Three);
            using var stop = new CancellationTokenSource();
            async Task<(NamedReader, IAsyncEnumerator<Event>)> BeginAsync(
                string name, CancellationToken token = default)
            {
                NamedReader opened = await client.OpenReaderAsync(name);
                IAsyncEnumerator<Event> loop = opened.GetAsyncEnumerator(token);
                Check.True(await loop.MoveNextAsync(), "the first event arrives");
                return (opened, loop);
            }

            var (reader, events) = await BeginAsync("cancelled", stop.Token);
            stop.Cancel();
            await Throws<OperationCanceledException>(events);
            await Throws<OperationCanceledException>(events);
            Check.Equal(1, (await FollowingTests.FirstAsync(reader)).Offset);
            reader.Dispose();

            (reader, events) = await BeginAsync("disposed");
            reader.Dispose();
            Check.Equal(false, await events.MoveNextAsync());
            await Check.ThrowsAsync<ClosedException>(() => reader.NextPageAsync(Forever));

            (reader, events) = await BeginAsync("deleted");
            await client.DeleteReaderAsync("deleted");
            await Check.ThrowsAsync<ReaderTakenException>(() => reader.CommitAsync(events.Current));
            await Throws<ReaderTakenException>(events);
            await Throws<ReaderTakenException>(events);
            Check.Equal((SubscriptionState.Closed, 1L), (reader.State, reader.Place.Offset));
            reader.Dispose();

            (reader, events) = await BeginAsync("client closed");
            client.Dispose();
            await Throws<ClosedException>(events);
            Check.Equal(false, reader.AtTransactionEnd);
            reader.Dispose();
        }

        /// <summary>Waiting loops share one page, so none is stranded while it has
        /// events.</summary>
        [Test]
        public async Task WaitersShareAPage()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await using Subscription subscription = await client.SubscribeAsync(stream);
            Task<Event[]> all =
                Task.WhenAll(Three.Select(text => FollowingTests.FirstAsync(subscription)));
            await client.AppendAsync(stream, Three);
            Check.Same(Three, (await all).Select(one => one.Text).OrderBy(text => text));
        }

        /// <summary>A wait that <c>Task.WaitAsync</c> gave up on loses nothing, even if an event
        /// arrives before its enumerator is disposed.</summary>
        [Test]
        public async Task AbandonedWaitsLoseNothing()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await using Subscription subscription = await client.SubscribeAsync(stream);
            static Task AbandonAsync(Task task) =>
                Check.ThrowsAsync<TimeoutException>(() => task.WaitAsync(TimeSpan.Zero));
            await using (IAsyncEnumerator<Event> events = subscription.GetAsyncEnumerator())
            {
                await AbandonAsync(events.MoveNextAsync().AsTask());
            }
            await using (IAsyncEnumerator<Event> events = subscription.GetAsyncEnumerator())
            {
                Task late = events.MoveNextAsync().AsTask();
                await AbandonAsync(late);
                await client.AppendAsync(stream, "a");
                await late;
            }
            Check.Equal("a", (await subscription.NextPageAsync(TimeSpan.Zero))?[0].Text);
            Task available = subscription.WaitForEventsAsync();
            await AbandonAsync(available);
            await client.AppendAsync(stream, "b");
            await available;
            Check.Equal(1, subscription.Place.Offset);
            Check.Equal("b", (await subscription.NextPageAsync(TimeSpan.Zero))?[0].Text);
        }

        /// <summary>The event of an abandoned wait is not part of the place, and returns in order
        /// whatever other calls have done without taking an event.</summary>
        [Test]
        public async Task AnAbandonedEventSurvivesOtherCalls()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await using Subscription subscription = await client.SubscribeAsync(stream);
            async Task<IAsyncDisposable> AbandonAsync(string text)
            {
                IAsyncEnumerator<Event> events = subscription.GetAsyncEnumerator();
                Task late = events.MoveNextAsync().AsTask();
                await client.AppendAsync(stream, text);
                await late;
                return events;
            }

            Task<Page?> waiter;
            await using (await AbandonAsync("a"))
            {
                Check.Equal(0, subscription.Place.Offset);
                waiter = subscription.NextPageAsync(Forever);
            }
            Check.Equal("a", (await waiter)?[0].Text);
            await using (await AbandonAsync("b"))
            {
                await client.AppendAsync(stream, "c");
                await subscription.WaitForEventsAsync();
            }
            foreach (long offset in new[] { 1, 2 })
            {
                Check.Equal(offset, subscription.Place.Offset);
                Check.Equal(offset, (await FollowingTests.FirstAsync(subscription)).Offset);
            }
        }

        /// <summary>The callback reports catching up after the backlog. Its exception reaches the
        /// consumer, and the subscription continues.</summary>
        [Test]
        public async Task StatesAreReported()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Three);
            static void Report(SubscriptionState state)
            {
                if (state == SubscriptionState.CaughtUp)
                {
                    throw new ApplicationException();
                }
            }
            await using Subscription subscription =
                await client.SubscribeWithAsync(stream, new SubscribeOptions { OnState = Report });
            await using IAsyncEnumerator<Event> events = subscription.GetAsyncEnumerator();
            foreach (string text in Three)
            {
                Check.Equal(SubscriptionState.CatchingUp, subscription.State);
                await events.MoveNextAsync();
                Check.Equal(text == "c", subscription.AtTransactionEnd);
            }
            await Throws<ApplicationException>(events);
            await client.AppendAsync(stream, "d");
            Check.Equal((true, "d"), (await events.MoveNextAsync(), events.Current.Text));
        }

        /// <summary>A failed read or cursor does not look finished when it is used again.</summary>
        [Test]
        public async Task FailedIteratorsDoNotEnd()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, Three);
            await using var events = client.ReadAllAsync(stream, 9).GetAsyncEnumerator();
            await Throws<OffsetOutOfRangeException>(events);
            await Throws<OffsetOutOfRangeException>(events);
            await using var cursor = await client.QueryCursorAsync<long>("SELECT 'text'");
            await using var first = cursor.GetAsyncEnumerator();
            await using var second = cursor.GetAsyncEnumerator();
            foreach (IAsyncEnumerator<long> rows in new[] { first, first, second })
            {
                await Check.ThrowsAsync<InvalidArgumentException>(
                    () => rows.MoveNextAsync().AsTask());
            }
        }

        /// <summary>Under random cancellation, timeouts, early exits and reopening, every event is
        /// delivered once and in order, and no lease remains.</summary>
        [Test]
        public async Task Stress()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            var random = new Random(7);
            var seen = new List<long>();
            int total = 0;
            for (int round = 0; round < 30; round++)
            {
                NamedReader reader = await client.OpenReaderAsync("r");
                Task<List<long>[]> consumers = Task.WhenAll(Enumerable.Range(0, 3)
                    .Select(i => new Random(random.Next()))
                    .Select(own => Task.Run(() => ConsumeAsync(reader, own))));
                for (int i = 0; i < 5; i++)
                {
                    Events batch = Events.Of(Enumerable.Repeat("x", random.Next(1, 20)));
                    total += (await client.AppendAsync(stream, batch)).Count;
                }
                foreach (List<long> own in await consumers)
                {
                    Check.Same(own.OrderBy(offset => offset), own);
                    seen.AddRange(own);
                }
                while (round == 29 && seen.Count < total)
                {
                    seen.Add((await FollowingTests.FirstAsync(reader)).Offset);
                }
                // Closing lets the commit finish.
                Task commit = reader.CommitAsync(reader.Place);
                reader.Dispose();
                await commit;
                await Check.ThrowsAsync<ClosedException>(() => reader.NextPageAsync(Forever));
                using var stop = new CancellationTokenSource();
                Task<NamedReader> open = client.OpenReaderAsync("r", default(Place), stop.Token);
                stop.Cancel();
                if (!(await Task.WhenAny(open)).IsCanceled)
                {
                    (await open).Dispose();
                }
            }
            Check.Same(Enumerable.Range(0, total), seen.Select(one => (int)one).OrderBy(i => i));
            await Check.EventuallyAsync(
                "the lease ends", async () => !(await client.ListReadersAsync())[0].IsActive);
        }

        private static async Task<List<long>> ConsumeAsync(NamedReader reader, Random random)
        {
            var seen = new List<long>();
            for (int step = 0; step < 6; step++)
            {
                using var stop = new CancellationTokenSource(random.Next(4));
                try
                {
                    if (random.Next(4) == 0)
                    {
                        var timeout = TimeSpan.FromMilliseconds(random.Next(3));
                        Page? page = await reader.NextPageAsync(timeout, stop.Token);
                        seen.AddRange(page?.Select(one => one.Offset) ?? Array.Empty<long>());
                        continue;
                    }
                    await foreach (Event one in reader.WithCancellation(stop.Token))
                    {
                        seen.Add(one.Offset);
                        if (random.Next(4) == 0)
                        {
                            await reader.CommitAsync(one, stop.Token);
                            break;
                        }
                    }
                }
                catch (OperationCanceledException e)
                {
                    Check.Equal(stop.Token, e.CancellationToken);
                }
            }
            return seen;
        }
    }
}

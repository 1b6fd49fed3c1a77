using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.Threading;
using System.Threading.Tasks;
using Attempt = Kimberlite.Client.SubscriptionBuffer.Attempt;

namespace Kimberlite.Client
{
    /// <summary>The events of a stream from an offset on, or of all followed streams from a place
    /// on, then each new event as it is committed.</summary>
    /// <remarks>Iterate over it with <c>await foreach</c>, or read pages with
    /// <see cref="NextPageAsync"/>. It survives reconnects, and neither skips nor repeats an event.
    /// It is thread-safe: all calls and loops take events from one buffer, in order. No event is
    /// delivered after cancellation, after the subscription or its client is disposed, or after a
    /// named reader has lost its lease.</remarks>
    public class Subscription : IAsyncEnumerable<Event>, IAsyncDisposable, IDisposable
    {
        internal Subscription(SubscriptionBuffer buffer) => Buffer = buffer;

        /// <summary>The place after the last delivered event, even after disposal.
        /// <see cref="KimberliteClient.FollowWithAsync"/> continues from there. It also moves past
        /// events that the filter skips. For a subscription to one stream, only the offset
        /// applies.</summary>
        public Place Place => Buffer.Place;

        /// <summary>The state as of the last call that took or waited for events.</summary>
        public SubscriptionState State => Buffer.State;

        /// <summary>Whether all events of the last delivered event's append or transaction have
        /// been delivered. A read model is consistent at those points.</summary>
        public bool AtTransactionEnd => Buffer.AtTransactionEnd;

        private protected SubscriptionBuffer Buffer { get; }

        /// <summary>Returns the next events as soon as there are any. A page never ends inside a
        /// transaction.</summary>
        /// <remarks>Limit the wait with the timeout or the token. <c>Task.WaitAsync</c> and
        /// <c>Task.WhenAny</c> do not stop this call, so its task still receives the next page; use
        /// them with <see cref="WaitForEventsAsync"/> instead.</remarks>
        /// <param name="timeout">The maximum time to wait; zero does not wait,
        /// <see cref="Timeout.InfiniteTimeSpan"/> waits without a limit.</param>
        /// <param name="cancellationToken">Cancels the wait, without losing an event.</param>
        /// <returns>The events; null if none arrive in time, and at the end of a bounded
        /// subscription, whose state is then Closed.</returns>
        public async Task<Page?> NextPageAsync(
            TimeSpan timeout, CancellationToken cancellationToken = default)
        {
            Attempt attempt = await TakeAsync(int.MaxValue, Times.Ms(timeout), cancellationToken)
                .ConfigureAwait(false);
            return attempt.Page?.Without(attempt.Index);
        }

        /// <summary>Waits until there are events, without consuming any, so the task can safely be
        /// abandoned. Then call <see cref="NextPageAsync"/> with a zero timeout, which returns null
        /// if another consumer took them first.</summary>
        /// <param name="cancellationToken">Cancels the wait.</param>
        /// <returns>A task that completes when events are available.</returns>
        public Task WaitForEventsAsync(CancellationToken cancellationToken = default) =>
            TakeAsync(0, Abi.Forever, cancellationToken);

        /// <summary>The events as they are committed, until the subscription is disposed; a loop
        /// continues where the previous one stopped. Disposing the enumerator cancels a pending
        /// wait. An event that arrives during a wait counts as delivered once the enumerator is
        /// used again; disposing it before that returns the event.</summary>
        /// <param name="cancellationToken">Ends the loop with an
        /// <see cref="OperationCanceledException"/>.</param>
        /// <returns>The events.</returns>
        public IAsyncEnumerator<Event> GetAsyncEnumerator(
            CancellationToken cancellationToken = default) =>
            new Enumerator(this, cancellationToken);

        /// <summary>Ends the subscription; a waiting call ends too. Closing it again does
        /// nothing.</summary>
        public void Dispose() => Buffer.Close();

        /// <summary>Ends the subscription, like <see cref="Dispose"/>.</summary>
        /// <returns>A completed task.</returns>
        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }

        private async Task<Attempt> TakeAsync(
            int limit, ulong timeoutMs, CancellationToken cancellationToken)
        {
            var clock = Stopwatch.StartNew();
            while (true)
            {
                Attempt attempt = Buffer.Take(limit, cancellationToken);
                ulong elapsedMs = timeoutMs == Abi.Forever ? 0 : (ulong)clock.ElapsedMilliseconds;
                if (attempt.Page != null || attempt.IsEnd || elapsedMs >= timeoutMs)
                {
                    return attempt;
                }
                await Buffer.WaitAsync(attempt, timeoutMs - elapsedMs, cancellationToken)
                    .ConfigureAwait(false);
            }
        }

        /// <summary>Unlike a compiler-generated enumerator, it can be disposed while it waits, and
        /// does not end after an exception.</summary>
        private sealed class Enumerator : IAsyncEnumerator<Event>
        {
            private readonly Subscription owner;
            private readonly CancellationToken cancellationToken;
            private readonly CancellationTokenSource stop;
            private Task<bool>? waiting;
            private Attempt current;

            /// <summary>Whether an event arrived after a wait, and the caller has not looked at
            /// it.</summary>
            private bool unseen;
            private bool disposed;

            internal Enumerator(Subscription owner, CancellationToken cancellationToken)
            {
                this.owner = owner;
                this.cancellationToken = cancellationToken;
                stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            }

            public Event Current
            {
                get
                {
                    Accept();
                    return current.Page == null ? default : current.Page[current.Index];
                }
            }

            public ValueTask<bool> MoveNextAsync()
            {
                if (waiting?.IsCompleted == false)
                {
                    throw new InvalidOperationException("the previous MoveNextAsync is pending");
                }
                Accept();
                try
                {
                    current = disposed ? default : owner.Buffer.Take(1, cancellationToken);
                    return current.Page != null || disposed
                        ? new ValueTask<bool>(!disposed)
                        : new ValueTask<bool>(waiting = WaitAsync());
                }
                catch (ClosedException) when (owner.Buffer.Disposed)
                {
                    return new ValueTask<bool>(false);
                }
                catch (Exception e)
                {
                    return new ValueTask<bool>(Task.FromException<bool>(e));
                }
            }

            public async ValueTask DisposeAsync()
            {
                if (disposed)
                {
                    return;
                }
                disposed = true;
                stop.Cancel();
                if (waiting != null)
                {
                    // Its exception belongs to the caller of MoveNextAsync.
                    await Task.WhenAny(waiting).ConfigureAwait(false);
                }
                stop.Dispose();
                if (unseen)
                {
                    owner.Buffer.Undo(current);
                }
            }

            private void Accept()
            {
                if (unseen)
                {
                    unseen = false;
                    owner.Buffer.Accept(current);
                }
            }

            private async Task<bool> WaitAsync()
            {
                try
                {
                    while (current.Page == null && !current.IsEnd)
                    {
                        await owner.Buffer.WaitAsync(current, Abi.Forever, stop.Token)
                            .ConfigureAwait(false);
                        cancellationToken.ThrowIfCancellationRequested();
                        current = owner.Buffer.Take(1, stop.Token, offers: true);
                    }
                    unseen = !current.IsEnd;
                    return unseen;
                }
                catch (ClosedException) when (owner.Buffer.Disposed)
                {
                    // Only disposing the subscription ends a loop; a closed client is an error.
                    return false;
                }
                catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
                {
                    // Callers compare the exception's token with their own.
                    throw new OperationCanceledException(cancellationToken);
                }
            }
        }
    }
}

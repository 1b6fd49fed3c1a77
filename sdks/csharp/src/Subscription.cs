using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The events of a stream from an offset on, or of all followed streams from a place
    /// on, then each new event as it is committed.</summary>
    /// <remarks>Iterate over it with <c>await foreach</c>, or read pages with
    /// <see cref="NextPageAsync"/>. It survives reconnects, and neither skips nor repeats an event:
    /// after a loop that was left early, or a call that was cancelled, the next one continues at
    /// the same point. Only one caller at a time may read events; any thread may dispose it, which
    /// ends a loop.</remarks>
    public class Subscription : IAsyncEnumerable<Event>, IAsyncDisposable, IDisposable
    {
        private readonly LiveSource source;

        /// <summary>The page that a loop is reading, and the number of its events that were
        /// taken.</summary>
        private Page? page;
        private int taken;

        internal Subscription(LiveSource source) => this.source = source;

        /// <summary>The place after the events that were returned, from which a later
        /// <see cref="KimberliteClient.FollowAsync"/> can continue. It also moves past events that
        /// a filter leaves out. Of one stream, only the offset counts.</summary>
        /// <remarks>Read it between the calls that take events, or after the last; also after
        /// disposing.</remarks>
        public Place Place =>
            page == null || taken >= page.Count ? source.CurrentPlace()
                : taken == 0 ? source.PlaceOf(page[0], 0)
                : source.PlaceOf(page[taken - 1], 1);

        /// <summary>Returns the next events as soon as there are any.</summary>
        /// <param name="timeout">The maximum time to wait; zero does not wait,
        /// <see cref="Timeout.InfiniteTimeSpan"/> waits without a limit.</param>
        /// <param name="cancellationToken">Cancels the wait, without losing an event.</param>
        /// <returns>The events; null if none arrive in time.</returns>
        public Task<Page?> NextPageAsync(
            TimeSpan timeout, CancellationToken cancellationToken = default)
        {
            Page? begun = page;
            if (begun != null && taken < begun.Count)
            {
                page = null;
                return Task.FromResult<Page?>(begun.Without(taken));
            }
            return source.NextAsync(Times.Ms(timeout), cancellationToken);
        }

        /// <summary>The events as they are committed, until the subscription is disposed; a loop
        /// continues where the previous one stopped.</summary>
        /// <param name="cancellationToken">Ends the loop with an
        /// <see cref="OperationCanceledException"/>.</param>
        /// <returns>The events.</returns>
        public async IAsyncEnumerator<Event> GetAsyncEnumerator(
            CancellationToken cancellationToken = default)
        {
            while (await FetchAsync(cancellationToken).ConfigureAwait(false))
            {
                while (page != null && taken < page.Count)
                {
                    cancellationToken.ThrowIfCancellationRequested();
                    yield return page[taken++];
                }
            }
        }

        /// <summary>Waits until there is an event; returns false once this is disposed.</summary>
        private async Task<bool> FetchAsync(CancellationToken cancellationToken)
        {
            while (page == null || taken >= page.Count)
            {
                if (source.Closed)
                {
                    return false;
                }
                try
                {
                    page = await source.NextAsync(Abi.Forever, cancellationToken)
                        .ConfigureAwait(false);
                    taken = 0;
                }
                catch (ClosedException) when (source.Closed)
                {
                    // Disposing the subscription ends the loop; if the client was closed, that is
                    // an error.
                }
            }
            return true;
        }

        /// <summary>Ends the subscription; a waiting call ends too. Closing it again does
        /// nothing.</summary>
        public void Dispose() => source.Close();

        /// <summary>Ends the subscription; a waiting call ends too. Closing it again does
        /// nothing.</summary>
        /// <returns>A completed task.</returns>
        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }
    }
}

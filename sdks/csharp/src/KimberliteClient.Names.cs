using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Reading and appending by stream name.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary><see cref="AppendWithAsync"/> by stream name.</summary>
        /// <param name="name">The stream's name, whose id the client caches.</param>
        /// <param name="events">As for <see cref="AppendAsync"/>.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The first event's offset, the position and the time.</returns>
        public Task<AppendResult> AppendNamedAsync(
            string name,
            Events events,
            AppendOptions? options = null,
            CancellationToken cancellationToken = default) =>
            Append(name, events, options, cancellationToken);

        /// <summary><see cref="ReadWithAsync"/> by stream name.</summary>
        /// <param name="name">The stream's name, whose id the client caches.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events; empty only if no matching event remains.</returns>
        public Task<Page> ReadNamedAsync(
            string name,
            ReadOptions? options = null,
            CancellationToken cancellationToken = default) =>
            Read(name, options, cancellationToken);

        /// <summary><see cref="ReadAllWithAsync"/> by stream name.</summary>
        /// <param name="name">The stream's name, whose id the client caches.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events.</returns>
        public IAsyncEnumerable<Event> ReadAllNamedAsync(
            string name,
            ReadOptions? options = null,
            CancellationToken cancellationToken = default) =>
            new Rethrowing<Event>(
                EventsAsync(ReadPagesNamedAsync(name, options), cancellationToken));

        /// <summary><see cref="ReadPagesWithAsync"/> by stream name.</summary>
        /// <param name="name">The stream's name, whose id the client caches.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The pages.</returns>
        public IAsyncEnumerable<Page> ReadPagesNamedAsync(
            string name,
            ReadOptions? options = null,
            CancellationToken cancellationToken = default) =>
            new Rethrowing<Page>(
                PagesAsync(name, ReadOptions.Snapshot(options), cancellationToken));
    }
}

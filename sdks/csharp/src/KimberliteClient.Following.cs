using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Subscriptions and named readers.</content>
    public sealed unsafe partial class KimberliteClient
    {
        /// <summary>Delivers the events from an offset on, then each new event as it is
        /// committed.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> SubscribeAsync(
            StreamId stream, long fromOffset = 0, CancellationToken cancellationToken = default) =>
            SubscribeWithAsync(
                stream, new SubscribeOptions { FromOffset = fromOffset }, cancellationToken);

        /// <summary><see cref="SubscribeAsync"/> with options.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> SubscribeWithAsync(
            StreamId stream,
            SubscribeOptions? options,
            CancellationToken cancellationToken = default) =>
            Open(stream, null, options, buffer => new Subscription(buffer), cancellationToken);

        /// <summary><see cref="SubscribeWithAsync"/> by stream name.</summary>
        /// <param name="name">The stream's name, whose id the client caches.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> SubscribeNamedAsync(
            string name,
            SubscribeOptions? options = null,
            CancellationToken cancellationToken = default) =>
            Open(name, null, options, buffer => new Subscription(buffer), cancellationToken);

        /// <summary>Delivers the events of all of the tenant's streams, also of those that are
        /// created later, in one order that is the same live and replayed.</summary>
        /// <param name="filter">The wanted streams and events; not null.</param>
        /// <param name="from">Where to begin, such as <see cref="Place.Now"/> or the place of an
        /// earlier follower; by default at the start.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> FollowAsync(
            EventFilter filter,
            Place from = default,
            CancellationToken cancellationToken = default) =>
            FollowWithAsync(
                new SubscribeOptions { Filter = filter, From = from }, cancellationToken);

        /// <summary>Delivers the events of all the tenant's streams, without a filter.</summary>
        /// <param name="from">Where to begin; by default at the start.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> FollowAsync(
            Place from = default, CancellationToken cancellationToken = default) =>
            FollowAsync(EventFilter.All, from, cancellationToken);

        /// <summary><c>FollowAsync</c> with options.</summary>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> FollowWithAsync(
            SubscribeOptions? options, CancellationToken cancellationToken = default) =>
            Open(null, null, options, buffer => new Subscription(buffer), cancellationToken);

        /// <summary>Follows from the place that the database keeps under a name. A reader has one
        /// owner at a time: this waits until another has disposed it, or has been silent for some
        /// seconds.</summary>
        /// <param name="name">The reader's name.</param>
        /// <param name="filter">The wanted streams and events; not null.</param>
        /// <param name="from">Where a new reader begins: at the start, <see cref="Place.Now"/> or
        /// <see cref="Place.Before"/>.</param>
        /// <param name="cancellationToken">Cancels the call, but not the reader.</param>
        /// <returns>The reader, which must be disposed.</returns>
        /// <exception cref="ReaderTakenException">It still has another owner at the
        /// deadline.</exception>
        public Task<NamedReader> OpenReaderAsync(
            string name,
            EventFilter filter,
            Place from = default,
            CancellationToken cancellationToken = default) =>
            OpenReaderWithAsync(
                name, new SubscribeOptions { Filter = filter, From = from }, cancellationToken);

        /// <summary>Opens a named reader of all the tenant's events.</summary>
        /// <param name="name">The reader's name.</param>
        /// <param name="from">Where a new reader begins; by default at the start.</param>
        /// <param name="cancellationToken">Cancels the call, but not the reader.</param>
        /// <returns>The reader, which must be disposed.</returns>
        public Task<NamedReader> OpenReaderAsync(
            string name, Place from = default, CancellationToken cancellationToken = default) =>
            OpenReaderAsync(name, EventFilter.All, from, cancellationToken);

        /// <summary><c>OpenReaderAsync</c> with options.</summary>
        /// <param name="name">The reader's name.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The reader, which must be disposed.</returns>
        public Task<NamedReader> OpenReaderWithAsync(
            string name,
            SubscribeOptions? options,
            CancellationToken cancellationToken = default) =>
            name == null
                ? Task.FromException<NamedReader>(new InvalidArgumentException("name is null"))
                : Open(
                    null, name, options, buffer => new NamedReader(buffer, callOptions),
                    cancellationToken);

        private Task<T> Open<T>(
            StreamArgument? stream,
            string? name,
            SubscribeOptions? options,
            Func<SubscriptionBuffer, T> create,
            CancellationToken cancellationToken)
        {
            SubscribeOptions chosen = options ?? new SubscribeOptions();
            Action<SubscriptionState>? onState = chosen.OnState;
            string kind = stream.HasValue ? "subscribe" : name == null ? "follow" : "open_reader";
            return connection.Trace(kind, stream?.Id).Around(Call<T>.Adopting(
                connection,
                Submit((client, queue, call, tag, operation, detail) => chosen.Lend(
                    stream,
                    name,
                    lent => Native.kmb_submit_subscription_open(
                        client, queue, lent, call, tag, operation, detail))),
                completion =>
                {
                    // The caller may be gone. Throwing frees the result, which releases the lease.
                    cancellationToken.ThrowIfCancellationRequested();
                    return create(new SubscriptionBuffer(
                        connection, completion->Result, name != null, onState));
                },
                cancellationToken));
        }
    }
}

using System;
using System.Collections.Generic;
using System.ComponentModel;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Methods of earlier releases, which forward to the options forms. Those have their
    /// own names because overloads would make calls such as <c>ReadAsync(stream, default)</c>
    /// ambiguous.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary>Superseded by <see cref="AppendOptions.ExpectedOffset"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public Task<AppendResult> AppendAtAsync(
            StreamId stream,
            long expectedOffset,
            Events events,
            CancellationToken cancellationToken = default) =>
            AppendWithAsync(
                stream, events, new AppendOptions { ExpectedOffset = expectedOffset },
                cancellationToken);

        /// <summary>Superseded by <see cref="AppendOptions.Key"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public Task<AppendResult> AppendWithKeyAsync(
            AppendKey key,
            StreamId stream,
            Events events,
            long? expectedOffset = null,
            CancellationToken cancellationToken = default) =>
            AppendWithAsync(
                stream, events, new AppendOptions { Key = key, ExpectedOffset = expectedOffset },
                cancellationToken);

        /// <summary>Superseded by <see cref="AppendOptions.Key"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public Task<TransactResult> TransactWithKeyAsync(
            AppendKey key,
            IEnumerable<StreamAppend> appends,
            IEnumerable<StreamOffset>? unchanged = null,
            CancellationToken cancellationToken = default) =>
            TransactWithAsync(
                appends, new AppendOptions { Key = key }, unchanged, cancellationToken);

        /// <summary>Superseded by <see cref="ReadWithAsync"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public Task<Page> ReadFilteredAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            long maxEvents = (long)Abi.ReadEvents,
            long maxBytes = 0,
            CancellationToken cancellationToken = default) =>
            ReadWithAsync(
                stream, Forwards(fromOffset, maxEvents, maxBytes, Required(filter)),
                cancellationToken);

        /// <summary>Superseded by <see cref="ReadAllWithAsync"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public IAsyncEnumerable<Event> ReadAllFilteredAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            CancellationToken cancellationToken = default) =>
            ReadAllWithAsync(
                stream, Forwards(fromOffset, filter: Required(filter)), cancellationToken);

        /// <summary>Superseded by <see cref="ReadPagesWithAsync"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public IAsyncEnumerable<Page> ReadFilteredPagesAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            ReadPagesWithAsync(
                stream, Forwards(fromOffset, pageEvents, 0, Required(filter)), cancellationToken);

        /// <summary>Superseded by <see cref="ForEachPageWithAsync"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public Task ForEachFilteredPageAsync(
            StreamId stream,
            EventFilter filter,
            Action<Page> body,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            ForEachPageWithAsync(
                stream, Forwards(fromOffset, pageEvents, 0, Required(filter)), body,
                cancellationToken);

        /// <summary>Superseded by <see cref="SubscribeWithAsync"/>.</summary>
        [EditorBrowsable(EditorBrowsableState.Never)]
        public Task<Subscription> SubscribeFilteredAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            CancellationToken cancellationToken = default) =>
            SubscribeWithAsync(
                stream, new SubscribeOptions { FromOffset = fromOffset, Filter = Required(filter) },
                cancellationToken);

        private static EventFilter Required(EventFilter filter) =>
            filter ?? throw new InvalidArgumentException("filter is null");
    }
}

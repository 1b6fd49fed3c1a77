using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Filters, followers and named readers. The methods with a filter are no overloads,
    /// which would make an argument <c>default</c> ambiguous.</content>
    public sealed unsafe partial class KimberliteClient
    {
        /// <summary>Reads the events that pass a filter. The next read continues at
        /// <see cref="Page.NextOffset"/>.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="filter">The wanted types and subjects.</param>
        /// <param name="fromOffset">The offset at which to begin.</param>
        /// <param name="maxEvents">The maximum number of events.</param>
        /// <param name="maxBytes">As for <see cref="ReadAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events; empty only if none follows.</returns>
        public Task<Page> ReadFilteredAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            long maxEvents = (long)Abi.ReadEvents,
            long maxBytes = 0,
            CancellationToken cancellationToken = default) =>
            Ask(
                (client, queue, call, tag, operation, detail) => EventFilter.Present(filter).Lend(
                    lent => Native.kmb_submit_read_filtered(
                        client,
                        queue,
                        (ulong)stream.Value,
                        Times.Count(fromOffset, nameof(fromOffset)),
                        lent,
                        Times.Count(maxEvents, nameof(maxEvents)),
                        Times.Count(maxBytes, nameof(maxBytes)),
                        call,
                        tag,
                        operation,
                        detail)),
                completion => Page.Copy((KmbPage*)completion->Result),
                cancellationToken);

        /// <summary>Like <see cref="ReadAllAsync"/>, for the events that pass a filter.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="filter">The wanted types and subjects.</param>
        /// <param name="fromOffset">The offset at which to begin.</param>
        /// <param name="cancellationToken">Cancels the reading.</param>
        /// <returns>The events.</returns>
        public IAsyncEnumerable<Event> ReadAllFilteredAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            CancellationToken cancellationToken = default) =>
            EventsAsync(ReadFilteredPagesAsync(stream, filter, fromOffset), cancellationToken);

        /// <summary>Like <see cref="ReadPagesAsync"/>, for the events that pass a filter.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="filter">The wanted types and subjects.</param>
        /// <param name="fromOffset">The offset at which to begin.</param>
        /// <param name="pageEvents">The maximum number of events per page.</param>
        /// <param name="cancellationToken">Cancels the reading.</param>
        /// <returns>The pages.</returns>
        public IAsyncEnumerable<Page> ReadFilteredPagesAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            PagesAsync(() => Reader(stream, filter, fromOffset, pageEvents), cancellationToken);

        /// <summary>Like <see cref="ForEachPageAsync"/>, for the events that pass a
        /// filter.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="filter">The wanted types and subjects.</param>
        /// <param name="body">The function for each page.</param>
        /// <param name="fromOffset">The offset at which to begin.</param>
        /// <param name="pageEvents">The maximum number of events per page.</param>
        /// <param name="cancellationToken">Cancels the reading.</param>
        /// <returns>A task that completes after the last page.</returns>
        public Task ForEachFilteredPageAsync(
            StreamId stream,
            EventFilter filter,
            Action<Page> body,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            LendAsync(
                () => Reader(stream, filter, fromOffset, pageEvents), body, cancellationToken);

        private PageSource Reader(
            StreamId stream, EventFilter filter, long fromOffset, long pageEvents) =>
            Reader((client, call, reader, detail) => EventFilter.Present(filter).Lend(
                lent => Native.kmb_reader_new_filtered(
                    client,
                    (ulong)stream.Value,
                    Times.Count(fromOffset, nameof(fromOffset)),
                    lent,
                    Times.Count(pageEvents, nameof(pageEvents)),
                    call,
                    reader,
                    detail)));

        /// <summary>Like <see cref="SubscribeAsync"/>, for the events that pass a filter.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="filter">The wanted types and subjects.</param>
        /// <param name="fromOffset">The offset at which to begin.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> SubscribeFilteredAsync(
            StreamId stream,
            EventFilter filter,
            long fromOffset = 0,
            CancellationToken cancellationToken = default) =>
            Live(
                (client, queue, call, tag, operation, detail) => EventFilter.Present(filter).Lend(
                    lent => Native.kmb_submit_subscribe_filtered(
                        client, queue, (ulong)stream.Value,
                        Times.Count(fromOffset, nameof(fromOffset)), lent,
                        call, tag, operation, detail)),
                source => new Subscription(source),
                cancellationToken);

        /// <summary>Delivers the events of all of the tenant's streams, also of those that are
        /// created later, in one order that is the same live and replayed.</summary>
        /// <param name="filter">The wanted streams and events; null for all.</param>
        /// <param name="from">Where to begin, such as <see cref="Place.Now"/> or the place of an
        /// earlier follower; by default at the start.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public Task<Subscription> FollowAsync(
            EventFilter? filter = null,
            Place from = default,
            CancellationToken cancellationToken = default) =>
            Live(
                (client, queue, call, tag, operation, detail) => (filter ?? EventFilter.All).Lend(
                    lent =>
                    {
                        KmbPlace place = from.ToNative();
                        return Native.kmb_submit_follow(
                            client, queue, &place, lent, call, tag, operation, detail);
                    }),
                source => new Subscription(source),
                cancellationToken);

        /// <summary>Follows from the place that the database keeps under a name. A reader has one
        /// owner at a time: this waits until another has disposed it, or has been silent for some
        /// seconds.</summary>
        /// <param name="name">The reader's name.</param>
        /// <param name="filter">The wanted streams and events; null for all.</param>
        /// <param name="from">Where a new reader begins: at the start, <see cref="Place.Now"/> or
        /// <see cref="Place.Before"/>.</param>
        /// <param name="cancellationToken">Cancels the call, but not the reader.</param>
        /// <returns>The reader, which must be disposed.</returns>
        /// <exception cref="ReaderTakenException">It still has another owner at the
        /// deadline.</exception>
        public Task<NamedReader> OpenReaderAsync(
            string name,
            EventFilter? filter = null,
            Place from = default,
            CancellationToken cancellationToken = default) =>
            Live(
                (client, queue, call, tag, operation, detail) => (filter ?? EventFilter.All).Lend(
                    lent =>
                    {
                        byte[] utf8 = Text.Utf8(name, nameof(name));
                        fixed (byte* text = utf8)
                        {
                            return Native.kmb_submit_named_reader_open(
                                client, queue, text, (UIntPtr)utf8.Length, WholePosition(from),
                                lent, call, tag, operation, detail);
                        }
                    }),
                source => new NamedReader(source),
                cancellationToken);

        private static ulong WholePosition(Place from) =>
            from.StreamId == default && from.Offset == 0
                ? (ulong)from.Position
                : throw new InvalidArgumentException(
                    "from is within a position, but a new reader begins before one; "
                    + "use Place.Before");

        /// <summary>Lists the tenant's named readers, with how far each is behind.</summary>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The readers, ordered by name.</returns>
        public Task<IReadOnlyList<ReaderInfo>> ListReadersAsync(
            CancellationToken cancellationToken = default) =>
            Ask<IReadOnlyList<ReaderInfo>>(
                Native.kmb_submit_list_readers,
                completion =>
                {
                    var list = (KmbReaderList*)completion->Result;
                    var readers = new ReaderInfo[(int)list->Count];
                    for (int i = 0; i < readers.Length; i++)
                    {
                        readers[i] = new ReaderInfo(list->Readers + i);
                    }
                    return readers;
                },
                cancellationToken);

        /// <summary>Forgets a named reader, if there is one, so that it begins anew. Its owner gets
        /// <see cref="ReaderTakenException"/>.</summary>
        /// <param name="name">The reader's name.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>A task that completes when the reader is deleted.</returns>
        public Task DeleteReaderAsync(string name, CancellationToken cancellationToken = default) =>
            Ask(
                (client, queue, call, tag, operation, detail) =>
                {
                    byte[] utf8 = Text.Utf8(name, nameof(name));
                    fixed (byte* text = utf8)
                    {
                        return Native.kmb_submit_delete_reader(
                            client, queue, text, (UIntPtr)utf8.Length,
                            call, tag, operation, detail);
                    }
                },
                completion => true,
                cancellationToken);
    }
}

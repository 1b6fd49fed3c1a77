using System;
using System.Collections.Generic;
using System.Runtime.CompilerServices;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Reading.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary>Reads one page of events in order. Continue at its
        /// <see cref="Page.ResumeOffset"/>. An offset beyond the end throws
        /// <see cref="OffsetOutOfRangeException"/>.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="maxEvents">The maximum number of events.</param>
        /// <param name="maxBytes">See <see cref="ReadOptions.MaxBytes"/>.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events; empty only if no matching event remains.</returns>
        public Task<Page> ReadAsync(
            StreamId stream,
            long fromOffset = 0,
            long maxEvents = (long)Abi.ReadEvents,
            long maxBytes = 0,
            CancellationToken cancellationToken = default) =>
            ReadWithAsync(stream, Forwards(fromOffset, maxEvents, maxBytes), cancellationToken);

        /// <summary><see cref="ReadAsync"/> with options.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events; empty only if no matching event remains.</returns>
        public Task<Page> ReadWithAsync(
            StreamId stream, ReadOptions? options, CancellationToken cancellationToken = default) =>
            Read(stream, options, cancellationToken);

        private unsafe Task<Page> Read(
            StreamArgument stream, ReadOptions? options, CancellationToken cancellationToken) =>
            Ask(
                connection.Trace("read", stream.Id),
                (client, queue, call, tag, operation, detail) =>
                    (options ?? new ReadOptions()).Lend(
                        stream,
                        Abi.ReadEvents,
                        lent => Native.kmb_submit_stream_read(
                            client, queue, stream.Number, lent,
                            call, tag, operation, detail)),
                completion => Page.Copy((KmbPage*)completion->Result),
                cancellationToken);

        /// <summary>Iterates over the events from an offset to the current end of the
        /// stream.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events.</returns>
        public IAsyncEnumerable<Event> ReadAllAsync(
            StreamId stream, long fromOffset = 0, CancellationToken cancellationToken = default) =>
            ReadAllWithAsync(stream, Forwards(fromOffset), cancellationToken);

        /// <summary><see cref="ReadAllAsync"/> with options.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events.</returns>
        public IAsyncEnumerable<Event> ReadAllWithAsync(
            StreamId stream, ReadOptions? options, CancellationToken cancellationToken = default) =>
            new Rethrowing<Event>(
                EventsAsync(ReadPagesWithAsync(stream, options), cancellationToken));

        /// <summary>Iterates over the pages from an offset to the current end of the
        /// stream.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="pageEvents">The maximum number of events per page.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The pages.</returns>
        public IAsyncEnumerable<Page> ReadPagesAsync(
            StreamId stream,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            ReadPagesWithAsync(stream, Forwards(fromOffset, pageEvents), cancellationToken);

        /// <summary><see cref="ReadPagesAsync"/> with options.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The pages.</returns>
        public IAsyncEnumerable<Page> ReadPagesWithAsync(
            StreamId stream, ReadOptions? options, CancellationToken cancellationToken = default) =>
            new Rethrowing<Page>(
                PagesAsync(stream, ReadOptions.Snapshot(options), cancellationToken));

        /// <summary>Passes every page from an offset to the current end of the stream to a
        /// function, without copying it. The page and its events are only valid on the function's
        /// thread and until it returns; any other use throws an exception. To keep a page, call
        /// <see cref="Page.Retain"/>.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="body">The function for each page.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="pageEvents">The maximum number of events per page.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>A task that completes after the last page.</returns>
        public Task ForEachPageAsync(
            StreamId stream,
            Action<Page> body,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            ForEachPageWithAsync(stream, Forwards(fromOffset, pageEvents), body, cancellationToken);

        /// <summary><see cref="ForEachPageAsync"/> with options.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="body">The function for each page.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>A task that completes after the last page.</returns>
        public async Task ForEachPageWithAsync(
            StreamId stream,
            ReadOptions? options,
            Action<Page> body,
            CancellationToken cancellationToken = default)
        {
            LentPage.CheckBody(body);
            using PageSource source = OpenPages(stream, options ?? new ReadOptions());
            while (await source.LendAsync(cancellationToken).ConfigureAwait(false) is LentPage page)
            {
                page.ShowAndRelease(body);
            }
        }

        private static ReadOptions Forwards(
            long from, long? maxEvents = null, long maxBytes = 0) =>
            new ReadOptions
            {
                FromOffset = from, MaxEvents = maxEvents, MaxBytes = maxBytes,
            };

        private unsafe PageSource OpenPages(StreamArgument stream, ReadOptions read)
        {
            IntPtr opened = default;
            read.Lend(stream, Abi.PageEvents, lent =>
            {
                KmbCallOptions call = callOptions;
                IntPtr reader;
                KmbDetail* detail = null;
                uint error = Native.kmb_reader_open(
                    connection.Value, stream.Number, lent, &call, &reader, &detail);
                Failure.Check(error, detail);
                opened = reader;
                return error;
            });
            return new PageSource(connection, stream.Id, opened);
        }

        private async IAsyncEnumerable<Page> PagesAsync(
            StreamArgument stream,
            ReadOptions options,
            [EnumeratorCancellation] CancellationToken cancellationToken)
        {
            using PageSource source = OpenPages(stream, options);
            while (await source.NextAsync(cancellationToken).ConfigureAwait(false) is Page page)
            {
                yield return page;
            }
        }

        private static async IAsyncEnumerable<Event> EventsAsync(
            IAsyncEnumerable<Page> pages,
            [EnumeratorCancellation] CancellationToken cancellationToken)
        {
            await foreach (
                Page page in pages.WithCancellation(cancellationToken).ConfigureAwait(false))
            {
                foreach (Event one in page)
                {
                    cancellationToken.ThrowIfCancellationRequested();
                    yield return one;
                }
            }
        }
    }
}

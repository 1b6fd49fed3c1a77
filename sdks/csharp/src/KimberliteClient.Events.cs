using System;
using System.Collections.Generic;
using System.Runtime.CompilerServices;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Appending and reading.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary>Appends events, all or none; the task completes once they are
        /// durable.</summary>
        /// <remarks>If a connection is lost, the library may send a batch again; it is still
        /// appended only once. If the outcome remains unknown (<see cref="TimedOutException"/>,
        /// <see cref="ClosedException"/>, or a cancelled call, which has it as its inner
        /// exception), the error has an <see cref="KimberliteException.AppendKey"/>, with which
        /// <see cref="AppendWithKeyAsync"/> settles the append.</remarks>
        /// <param name="stream">The stream to append to.</param>
        /// <param name="events">One or more events of text or bytes, or <see cref="NewEvent"/>s
        /// with attributes: each at most 8 MiB, together at most 65,536 events and 16 MiB.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The first event's offset, the position and the time.</returns>
        public Task<AppendResult> AppendAsync(
            StreamId stream, Events events, CancellationToken cancellationToken = default) =>
            Append(stream, Abi.AnyOffset, null, events, cancellationToken);

        /// <summary>Appends events only if the stream's next offset is the expected one, so that no
        /// other client has appended meanwhile.</summary>
        /// <param name="stream">The stream to append to.</param>
        /// <param name="expectedOffset">The offset that the first event must get.</param>
        /// <param name="events">As for <see cref="AppendAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The first event's offset, the position and the time.</returns>
        /// <exception cref="OffsetMismatchException">The stream has another next offset, which is
        /// the error's <see cref="KimberliteException.Value"/>.</exception>
        public Task<AppendResult> AppendAtAsync(
            StreamId stream,
            long expectedOffset,
            Events events,
            CancellationToken cancellationToken = default) =>
            expectedOffset < 0
                ? Refused(expectedOffset)
                : Append(stream, (ulong)expectedOffset, null, events, cancellationToken);

        /// <summary>Identifies an append whose outcome is unknown. Given the same stream and
        /// events, it returns the outcome of the first attempt, or appends them now, but never
        /// twice.</summary>
        /// <param name="key">The key from the error, or one with a producer from
        /// <see cref="OpenProducerAsync"/>.</param>
        /// <param name="stream">The stream of the first attempt.</param>
        /// <param name="events">The events of the first attempt.</param>
        /// <param name="expectedOffset">The offset that the first attempt expected; null for
        /// any.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The outcome of the append.</returns>
        public Task<AppendResult> AppendWithKeyAsync(
            AppendKey key,
            StreamId stream,
            Events events,
            long? expectedOffset = null,
            CancellationToken cancellationToken = default) =>
            expectedOffset < 0
                ? Refused(expectedOffset.Value)
                : Append(
                    stream, (ulong?)expectedOffset ?? Abi.AnyOffset, key, events,
                        cancellationToken);

        /// <summary>The offset before 0 is the number that means any offset.</summary>
        private static Task<AppendResult> Refused(long expectedOffset) =>
            Task.FromException<AppendResult>(new InvalidArgumentException(
                $"expectedOffset is {expectedOffset}; it must be 0, for an empty stream, or more"));

        private unsafe Task<AppendResult> Append(
            StreamId stream,
            ulong expectedOffset,
            AppendKey? key,
            Events events,
            CancellationToken cancellationToken)
        {
            int appended = 0;
            return Ask(
                (client, queue, call, tag, operation, detail) =>
                {
                    using Packed packed = events.Pack();
                    appended = packed.Count;
                    fixed (byte* data = packed.Data.Span)
                    fixed (uint* lengths = packed.Lengths)
                    {
                        var size = (UIntPtr)packed.Data.Length;
                        var count = (UIntPtr)packed.Count;
                        ulong id = (ulong)stream.Value;
                        return key is AppendKey known
                            ? Native.kmb_submit_append_events_with_key(
                                client, queue, (ulong)known.ProducerId, (ulong)known.Sequence, id,
                                expectedOffset, data, size, lengths, count, packed.Attributes,
                                call, tag, operation, detail)
                            : Native.kmb_submit_append_events(
                                client, queue, id,
                                expectedOffset, data, size, lengths, count, packed.Attributes,
                                call, tag, operation, detail);
                    }
                },
                completion => new AppendResult(
                    (long)completion->Values[0],
                    appended,
                    (long)completion->Values[2],
                    (long)completion->Values[1]),
                cancellationToken);
        }

        /// <summary>Opens a producer for <see cref="AppendWithKeyAsync"/>, so that the caller can
        /// settle an append even after its own crash. The caller numbers the producer's appends
        /// from 1. Number n may be sent once the outcome of number n - 1024 is known, which the
        /// database then forgets.</summary>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The producer's id, for <see cref="AppendKey"/>.</returns>
        public unsafe Task<long> OpenProducerAsync(CancellationToken cancellationToken = default) =>
            Ask(
                Native.kmb_submit_open_producer,
                completion => (long)completion->Values[0],
                cancellationToken);

        /// <summary>Reads events in order.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="maxEvents">The maximum number of events.</param>
        /// <param name="maxBytes">The approximate maximum number of bytes of data, but at least one
        /// event is read; 0 for 16 MiB.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The events; empty at the end of the stream.</returns>
        /// <exception cref="OffsetOutOfRangeException">The offset is beyond the end.</exception>
        public unsafe Task<Page> ReadAsync(
            StreamId stream,
            long fromOffset = 0,
            long maxEvents = (long)Abi.ReadEvents,
            long maxBytes = 0,
            CancellationToken cancellationToken = default) =>
            Ask(
                (client, queue, call, tag, operation, detail) => Native.kmb_submit_read_page(
                    client,
                    queue,
                    (ulong)stream.Value,
                    Times.Count(fromOffset, nameof(fromOffset)),
                    Times.Count(maxEvents, nameof(maxEvents)),
                    Times.Count(maxBytes, nameof(maxBytes)),
                    call,
                    tag,
                    operation,
                    detail),
                completion => Page.Copy((KmbPage*)completion->Result),
                cancellationToken);

        /// <summary>A function of the library that creates a reader.</summary>
        private unsafe delegate uint NewReader(
            IntPtr client, KmbCallOptions* call, IntPtr* reader, KmbDetail** detail);

        /// <summary>Creates a reader, without sending a request yet.</summary>
        private unsafe PageSource Reader(NewReader create)
        {
            KmbCallOptions call = options;
            IntPtr reader;
            KmbDetail* detail;
            Failure.Check(create(connection.Value, &call, &reader, &detail), detail);
            GC.KeepAlive(connection);
            return PageSource.Reader(connection, reader);
        }

        private unsafe PageSource Reader(StreamId stream, long fromOffset, long pageEvents) =>
            Reader((client, call, reader, detail) => Native.kmb_reader_new(
                client,
                (ulong)stream.Value,
                Times.Count(fromOffset, nameof(fromOffset)),
                Times.Count(pageEvents, nameof(pageEvents)),
                call,
                reader,
                detail));

        /// <summary>Iterates over the events from an offset to the current end of the stream, page
        /// by page.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="cancellationToken">Cancels the reading.</param>
        /// <returns>The events.</returns>
        public IAsyncEnumerable<Event> ReadAllAsync(
            StreamId stream, long fromOffset = 0, CancellationToken cancellationToken = default) =>
            EventsAsync(ReadPagesAsync(stream, fromOffset), cancellationToken);

        private static async IAsyncEnumerable<Event> EventsAsync(
            IAsyncEnumerable<Page> pages,
            [EnumeratorCancellation] CancellationToken cancellationToken)
        {
            await foreach (
                Page page in pages.WithCancellation(cancellationToken).ConfigureAwait(false))
            {
                for (int i = 0; i < page.Count; i++)
                {
                    cancellationToken.ThrowIfCancellationRequested();
                    yield return page[i];
                }
            }
        }

        /// <summary>Iterates over the pages from an offset to the current end of the
        /// stream.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="pageEvents">The maximum number of events per page.</param>
        /// <param name="cancellationToken">Cancels the reading.</param>
        /// <returns>The pages.</returns>
        public IAsyncEnumerable<Page> ReadPagesAsync(
            StreamId stream,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            PagesAsync(() => Reader(stream, fromOffset, pageEvents), cancellationToken);

        private static async IAsyncEnumerable<Page> PagesAsync(
            Func<PageSource> open, [EnumeratorCancellation] CancellationToken cancellationToken)
        {
            PageSource source = open();
            try
            {
                while (
                    await source.NextAsync(0, cancellationToken).ConfigureAwait(false) is Page page)
                {
                    yield return page;
                }
            }
            finally
            {
                source.Close();
            }
        }

        /// <summary>Passes every page from an offset to the current end of the stream to a
        /// function, without copying it. This is the fastest way to read a lot of data.</summary>
        /// <remarks>A page uses the library's memory. The page and its events are only valid on the
        /// function's thread and until the function returns; using them later, or on another
        /// thread, throws an exception.</remarks>
        /// <param name="stream">The stream.</param>
        /// <param name="body">The function for each page.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="pageEvents">The maximum number of events per page.</param>
        /// <param name="cancellationToken">Cancels the reading.</param>
        /// <returns>A task that completes after the last page.</returns>
        public Task ForEachPageAsync(
            StreamId stream,
            Action<Page> body,
            long fromOffset = 0,
            long pageEvents = (long)Abi.PageEvents,
            CancellationToken cancellationToken = default) =>
            LendAsync(() => Reader(stream, fromOffset, pageEvents), body, cancellationToken);

        private static async Task LendAsync(
            Func<PageSource> open, Action<Page> body, CancellationToken cancellationToken)
        {
            if (body == null)
            {
                throw new InvalidArgumentException("body is null");
            }
            if (body.Method.IsDefined(typeof(AsyncStateMachineAttribute), false))
            {
                throw new InvalidArgumentException(
                    "body is async, but a page is only valid until it returns; use ReadPagesAsync");
            }
            PageSource source = open();
            try
            {
                while (await source.LendAsync(cancellationToken).ConfigureAwait(
                    false) is LentPage page)
                {
                    page.Show(body);
                }
            }
            finally
            {
                source.Close();
            }
        }

        /// <summary>Delivers the events from an offset on, then each new event as it is
        /// committed.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="fromOffset">The offset of the first event.</param>
        /// <param name="cancellationToken">Cancels the call, but not the subscription.</param>
        /// <returns>The subscription, which must be disposed.</returns>
        public unsafe Task<Subscription> SubscribeAsync(
            StreamId stream, long fromOffset = 0, CancellationToken cancellationToken = default) =>
            Live(
                (client, queue, call, tag, operation, detail) => Native.kmb_submit_subscribe(
                    client, queue, (ulong)stream.Value, Times.Count(fromOffset, nameof(fromOffset)),
                    call, tag, operation, detail),
                source => new Subscription(source),
                cancellationToken);

        /// <summary>Starts an operation whose result is a subscription of the library.</summary>
        private unsafe Task<T> Live<T>(
            Request request, Func<LiveSource, T> made, CancellationToken cancellationToken) =>
            Call<T>.Adopting(
                connection,
                Submit(request),
                completion =>
                    made(new LiveSource(connection, options, typeof(T).Name, completion->Result)),
                cancellationToken);
    }
}

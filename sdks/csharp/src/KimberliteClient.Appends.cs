using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Appending.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary>Appends events, all or none; the task completes once they are
        /// durable.</summary>
        /// <remarks>If a connection is lost, the library may send a batch again; it is still
        /// appended only once. If the outcome remains unknown (<see cref="TimedOutException"/>,
        /// <see cref="ClosedException"/>, or a cancelled call, which has it as its inner
        /// exception), the error has an <see cref="KimberliteException.AppendKey"/>. Retry with
        /// that <see cref="AppendOptions.Key"/>, or use
        /// <see cref="AppendOptions.Idempotent"/>.</remarks>
        /// <param name="stream">The stream to append to.</param>
        /// <param name="events">One or more events of text or bytes, or <see cref="NewEvent"/>s
        /// with attributes: each at most 8 MiB, together at most 65,536 events and 16 MiB.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The first event's offset, the position and the time.</returns>
        public Task<AppendResult> AppendAsync(
            StreamId stream, Events events, CancellationToken cancellationToken = default) =>
            AppendWithAsync(stream, events, null, cancellationToken);

        /// <summary><see cref="AppendAsync"/> with options.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="events">As for <see cref="AppendAsync"/>.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The first event's offset, the position and the time.</returns>
        public Task<AppendResult> AppendWithAsync(
            StreamId stream,
            Events events,
            AppendOptions? options,
            CancellationToken cancellationToken = default) =>
            Append(stream, events, options, cancellationToken);

        /// <summary>Reads a page for an aggregate or, with events, appends them.</summary>
        internal unsafe Task<(Page? Page, KmbAggregate Progress)> AggregateStep(
            AggregateId id,
            KmbAggregate progress,
            NewEvent[] events,
            AppendOptions options,
            CancellationToken cancellationToken)
        {
            var stream = id.StreamName == null ? id.Stream : (StreamArgument)id.StreamName;
            byte[]? subject = id.Subject == null ? null : Text.Utf8(id.Subject, "subject");
            ICallSpan? span = connection.Trace(events.Length == 0 ? "read" : "append", stream.Id);
            return Ask(
                span,
                (client, queue, call, tag, operation, detail) =>
                {
                    using Packed packed = AttributePacker.Pack(events, null);
                    return span.Sending(packed, options).Lend(packed.Attributes, lent =>
                    {
                        KmbAggregate last = progress;
                        last.Size = (uint)sizeof(KmbAggregate);
                        fixed (byte* data = packed.Data.Span, name = stream.Name(out var size))
                        fixed (byte* text = subject)
                        fixed (uint* lengths = packed.Lengths)
                        {
                            lent->StreamName = name;
                            lent->StreamNameLen = size;
                            return Native.kmb_submit_aggregate_step(
                                client, queue, stream.Number, text, (UIntPtr)(subject?.Length ?? 0),
                                data, (UIntPtr)packed.Data.Length, lengths, (UIntPtr)packed.Count,
                                lent, &last, call, tag, operation, detail);
                        }
                    });
                },
                completion => (
                    events.Length == 0 ? Page.Copy((KmbPage*)completion->Result) : null,
                    *(KmbAggregate*)completion->Values[0]),
                cancellationToken);
        }

        private unsafe Task<AppendResult> Append(
            StreamArgument stream,
            Events events,
            AppendOptions? options,
            CancellationToken cancellationToken)
        {
            int appended = 0;
            ICallSpan? span = connection.Trace("append", stream.Id);
            return Ask(
                span,
                (client, queue, call, tag, operation, detail) =>
                {
                    using var buffer = new SendBuffer();
                    using Packed packed = events.Pack(buffer);
                    appended = packed.Count;
                    return span.Sending(packed, options).Lend(packed.Attributes, lent =>
                    {
                        lent->Flags |= buffer.AppendFlag;
                        fixed (byte* data = packed.Data.Span, name = stream.Name(out var size))
                        fixed (uint* lengths = packed.Lengths)
                        {
                            lent->StreamName = name;
                            lent->StreamNameLen = size;
                            return Native.kmb_submit_stream_append(
                                client, queue, stream.Number,
                                data, (UIntPtr)packed.Data.Length, lengths, (UIntPtr)packed.Count,
                                lent, call, tag, operation, detail);
                        }
                    });
                },
                completion => new AppendResult(
                    (long)completion->Values[0],
                    appended,
                    (long)completion->Values[2],
                    (long)completion->Values[1],
                    (uint)completion->Result),
                cancellationToken);
        }
    }
}

using System;
using System.Linq;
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

        /// <summary>Loads a page for a command or, with events, appends them. The step updates
        /// <paramref name="parts"/>.</summary>
        internal unsafe Task<(Page? Page, KmbCommand Command)> CommandStep(
            KmbCommand command,
            KmbCommandPart[] parts,
            byte[] strings,
            NewEvent[] events,
            CancellationToken cancellationToken)
        {
            StreamId? stream = parts.Length == 1 && parts[0].StreamId != 0
                ? new StreamId((long)parts[0].StreamId)
                : null;
            ICallSpan? span = connection.Trace(events.Length == 0 ? "read" : "append", stream);
            return Ask(
                span,
                (client, queue, call, tag, operation, detail) =>
                {
                    using Packed packed = AttributePacker.Pack(events, null);
                    byte[] all = span?.Writing(packed.Count) is string parent
                        ? strings.Concat(Text.Utf8(parent, "traceparent")).ToArray()
                        : strings;
                    KmbCommand sent = command;
                    sent.Size = (uint)sizeof(KmbCommand);
                    sent.Attributes = packed.Attributes;
                    sent.TraceparentLen = (ulong)(all.Length - strings.Length);
                    fixed (KmbCommandPart* first = parts)
                    fixed (byte* text = all, data = packed.Data.Span)
                    fixed (uint* lengths = packed.Lengths)
                    {
                        return Native.kmb_submit_command_step(
                            client, queue, &sent, first, (UIntPtr)parts.Length,
                            text, (UIntPtr)all.Length, data, (UIntPtr)packed.Data.Length, lengths,
                            call, tag, operation, detail);
                    }
                },
                completion =>
                {
                    var next = (KmbCommand*)completion->Values[0];
                    new ReadOnlySpan<KmbCommandPart>(next + 1, parts.Length).CopyTo(parts);
                    return (
                        events.Length == 0 ? Page.Copy((KmbPage*)completion->Result) : null,
                        *next);
                },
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

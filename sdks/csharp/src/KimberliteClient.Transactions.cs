using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Appending to several streams at once.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary>Appends to several streams, all or nothing; the task completes once that is
        /// durable.</summary>
        /// <remarks>The events together have the limits of one append. If the outcome remains
        /// unknown, retry with the error's key as <see cref="AppendOptions.Key"/>.</remarks>
        /// <param name="appends">The appends, each to another stream.</param>
        /// <param name="unchanged">The streams that must still end at an offset.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The first offset of each append, the position and the time.</returns>
        /// <exception cref="OffsetMismatchException">A stream has another next offset than the
        /// expected one.</exception>
        public Task<TransactResult> TransactAsync(
            IEnumerable<StreamAppend> appends,
            IEnumerable<StreamOffset>? unchanged = null,
            CancellationToken cancellationToken = default) =>
            TransactWithAsync(appends, null, unchanged, cancellationToken);

        /// <summary><see cref="TransactAsync"/> with options.</summary>
        /// <param name="appends">The appends, each to a different stream.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="unchanged">The streams that must still end at an offset.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The first offset of each append, the position and the time.</returns>
        public unsafe Task<TransactResult> TransactWithAsync(
            IEnumerable<StreamAppend> appends,
            AppendOptions? options,
            IEnumerable<StreamOffset>? unchanged = null,
            CancellationToken cancellationToken = default)
        {
            ICallSpan? span = connection.Trace("transact");
            return Ask(
                span,
                (client, queue, call, tag, operation, detail) =>
                {
                    var events = new List<NewEvent>();
                    var names = new List<string?>();
                    List<KmbStreamPart> parts = Parts(appends, events, names);
                    int appendCount = parts.Count;
                    StreamOffset[] conditions = unchanged?.ToArray() ?? Array.Empty<StreamOffset>();
                    parts.AddRange(conditions.Select(Condition));
                    names.AddRange(conditions.Select(one => one.StreamName));
                    using Packed packed = AttributePacker.Pack(events.ToArray());
                    return span.Sending(packed, options).Lend(packed.Attributes, lent =>
                    {
                        fixed (KmbStreamPart* first = parts.ToArray())
                        fixed (byte* data = packed.Data.Span)
                        fixed (uint* lengths = packed.Lengths)
                        {
                            return Native.kmb_submit_transact_with(
                                client, queue,
                                first, (UIntPtr)appendCount, (UIntPtr)(parts.Count - appendCount),
                                data, (UIntPtr)packed.Data.Length, lengths, lent,
                                call, tag, operation, detail);
                        }
                    }, names);
                },
                completion => new TransactResult(completion),
                cancellationToken);
        }

        /// <summary>Returns the parts of appends, and collects their events and names.</summary>
        private static List<KmbStreamPart> Parts(
            IEnumerable<StreamAppend> appends, List<NewEvent> events, List<string?> names)
        {
            var parts = new List<KmbStreamPart>();
            foreach (var one in appends ?? throw new InvalidArgumentException("appends is null"))
            {
                NewEvent[] own = one.Events.ToNewEvents();
                events.AddRange(own);
                names.Add(one.StreamName);
                ulong expected = one.ExpectedOffset is long offset
                    ? Times.Count(offset, $"appends[{parts.Count}].ExpectedOffset")
                    : Abi.AnyOffset;
                parts.Add(new KmbStreamPart
                {
                    StreamId = (ulong)one.Stream.Value,
                    Offset = expected,
                    Count = (ulong)own.Length,
                });
            }
            return parts;
        }

        private static KmbStreamPart Condition(StreamOffset one, int index) => new KmbStreamPart
        {
            StreamId = (ulong)one.Stream.Value,
            Offset = Times.Count(one.Offset, $"unchanged[{index}].Offset"),
        };
    }
}

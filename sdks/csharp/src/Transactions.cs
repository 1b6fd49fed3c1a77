using System;
using System.Collections.Generic;

namespace Kimberlite.Client
{
    /// <summary>The events that a transaction appends to one stream.</summary>
    public readonly struct StreamAppend
    {
        /// <summary>Creates an append for <see cref="KimberliteClient.TransactAsync"/>.</summary>
        /// <param name="stream">The stream to append to.</param>
        /// <param name="events">As for <see cref="KimberliteClient.AppendAsync"/>.</param>
        /// <param name="expectedOffset">The offset that the first event must get; null for
        /// any.</param>
        public StreamAppend(StreamId stream, Events events, long? expectedOffset = null)
        {
            Stream = stream;
            Events = events;
            ExpectedOffset = expectedOffset;
            StreamName = null;
        }

        /// <summary>Creates an append to a stream that is given by its name or its id.</summary>
        /// <param name="stream">The stream to append to.</param>
        /// <param name="events">The events.</param>
        /// <param name="expectedOffset">The offset that the first event must get; null for
        /// any.</param>
        public StreamAppend(StreamArgument stream, Events events, long? expectedOffset = null)
            : this(stream.Id.GetValueOrDefault(), events, expectedOffset) =>
            StreamName = stream.Named;

        /// <summary>The stream to append to; 0 if it is given by its name.</summary>
        public StreamId Stream { get; }

        /// <summary>The stream's name; null if it is given by its id.</summary>
        public string? StreamName { get; }

        /// <summary>The offset that the first event must get; null for any.</summary>
        public long? ExpectedOffset { get; }

        internal Events Events { get; }
    }

    /// <summary>A condition of a transaction: a stream still ends at an offset.</summary>
    public readonly struct StreamOffset
    {
        /// <summary>Creates a condition for <see cref="KimberliteClient.TransactAsync"/>.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="offset">The next offset that it must have.</param>
        public StreamOffset(StreamId stream, long offset)
        {
            Stream = stream;
            Offset = offset;
            StreamName = null;
        }

        /// <summary>Creates a condition on a stream that is given by its name or its id.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="offset">The next offset that it must have.</param>
        public StreamOffset(StreamArgument stream, long offset)
            : this(stream.Id.GetValueOrDefault(), offset) => StreamName = stream.Named;

        /// <summary>The stream; 0 if it is given by its name.</summary>
        public StreamId Stream { get; init; }

        /// <summary>The stream's name; null if it is given by its id.</summary>
        public string? StreamName { get; init; }

        /// <summary>The next offset that it must have.</summary>
        public long Offset { get; init; }
    }

    /// <summary>The result of a transaction.</summary>
    public sealed class TransactResult
    {
        /// <summary>Creates an empty value, for deserializers and tests.</summary>
        public TransactResult()
        {
        }

        internal unsafe TransactResult(KmbCompletion* completion)
        {
            var found = (KmbTransacted*)completion->Result;
            Repeated = AppendResult.IsRepeat(Native.kmb_transacted_repeat(found));
            FirstOffsets = new ReadOnlySpan<long>(found->FirstOffsets, (int)found->Count).ToArray();
            TimestampNs = (long)found->TimestampNs;
            Position = (long)found->Position;
        }

        /// <summary>For each append, the offset of its first event.</summary>
        public IReadOnlyList<long> FirstOffsets { get; init; } = Array.Empty<long>();

        /// <summary>When the events were committed, in nanoseconds since the Unix epoch.</summary>
        public long TimestampNs { get; init; }

        /// <summary>When the events were committed.</summary>
        public DateTimeOffset Timestamp => Times.Of(TimestampNs);

        /// <summary>The position of all its events, which no others have.</summary>
        public long Position { get; init; }

        /// <summary>Whether an idempotent transaction found its events already stored; null if the
        /// server did not report it.</summary>
        public bool? Repeated { get; init; }
    }
}

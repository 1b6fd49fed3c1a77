namespace Kimberlite.Client
{
    /// <summary>Why an event cannot be decoded.</summary>
    public enum DecodeReason
    {
        /// <summary>The codec does not list the event's type.</summary>
        UnknownType,

        /// <summary>The data does not match its class, or an upcaster failed.</summary>
        InvalidData,
    }

    /// <summary>An event that an <see cref="EventCodec{TEvent}"/> cannot decode. It has the code
    /// INVALID_ARGUMENT, and omits the parser's exception, which can contain event data.</summary>
    public sealed class EventDecodeException : KimberliteException
    {
        private static readonly InvalidArgumentException Kind = new("");

        internal EventDecodeException(
            DecodeReason reason, Event stored, StreamId? stream, string problem)
            : base(
                Failure.Of(
                    (uint)Kind.Code,
                    retryable: false,
                    $"type \"{stored.Type}\" at offset {stored.Offset}: {problem}",
                    stream?.Value ?? 0),
                Kind.ErrorName,
                "An event cannot be decoded.")
        {
            Reason = reason;
            Offset = stored.Offset;
            EventType = stored.Type;
        }

        /// <summary>Why the event cannot be decoded.</summary>
        public DecodeReason Reason { get; }

        /// <summary>The event's offset.</summary>
        public long Offset { get; }

        /// <summary>The event's type; null if it has none.</summary>
        public string? EventType { get; }
    }
}

namespace Kimberlite.Client
{
    /// <summary>An event that an <see cref="EventCodec{TEvent}"/> cannot decode. It has the code
    /// INVALID_ARGUMENT, and omits the parser's exception, which can contain event data.</summary>
    public sealed class EventDecodeException : KimberliteException
    {
        private static readonly InvalidArgumentException Kind = new("");

        internal EventDecodeException(
            ErrorReason reason, Event stored, StreamId? stream, string problem)
            : base(
                Failure.Of(
                    (uint)Kind.Code,
                    retryable: false,
                    $"type \"{stored.Type}\" at offset {stored.Offset}: {problem}",
                    stream?.Value ?? 0,
                    reason),
                Kind.ErrorName,
                "An event cannot be decoded.")
        {
            Offset = stored.Offset;
            EventType = stored.Type;
        }

        /// <summary>The event's offset.</summary>
        public long Offset { get; }

        /// <summary>The event's type; null if it has none.</summary>
        public string? EventType { get; }
    }
}

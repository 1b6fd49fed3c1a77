namespace Kimberlite.Client
{
    /// <summary>Selects the events of an aggregate: a whole stream, or one subject in it.</summary>
    public readonly struct AggregateId
    {
        private AggregateId(StreamId stream, string? subject) =>
            (Stream, Subject) = (stream, subject);

        /// <summary>The stream.</summary>
        public StreamId Stream { get; }

        /// <summary>The subject; null for a whole stream.</summary>
        public string? Subject { get; }

        /// <summary>Selects all events of a stream.</summary>
        /// <param name="stream">The stream.</param>
        /// <returns>The id.</returns>
        public static AggregateId OfStream(StreamId stream) => new(stream, null);

        /// <summary>Selects the events of one subject. Commands for different subjects do not
        /// conflict.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="subject">The subject, which must not be null or empty.</param>
        /// <returns>The id.</returns>
        public static AggregateId OfSubject(StreamId stream, string subject) =>
            string.IsNullOrEmpty(subject)
                ? throw new InvalidArgumentException(
                    "subject is empty; use OfStream for a whole stream")
                : new(stream, subject);
    }
}

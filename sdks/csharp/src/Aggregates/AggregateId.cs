namespace Kimberlite.Client
{
    /// <summary>Selects the events of an aggregate: a whole stream, or one subject in it.</summary>
    public readonly struct AggregateId
    {
        private AggregateId(StreamId stream, string? streamName, string? subject) =>
            (Stream, StreamName, Subject) = (stream, streamName, subject);

        /// <summary>The stream; 0 if it is selected by name.</summary>
        public StreamId Stream { get; }

        /// <summary>That name; otherwise null.</summary>
        public string? StreamName { get; }

        /// <summary>The subject; null for a whole stream.</summary>
        public string? Subject { get; }

        /// <summary>Selects all events of a stream.</summary>
        /// <param name="stream">The stream.</param>
        /// <returns>The id.</returns>
        public static AggregateId OfStream(StreamId stream) => new(stream, null, null);

        /// <summary>Selects all events of a stream by name.</summary>
        /// <param name="stream">The stream's name.</param>
        /// <returns>The id.</returns>
        public static AggregateId OfStream(string stream) =>
            new(default, stream ?? throw new InvalidArgumentException("stream is null"), null);

        /// <summary>Selects the events of one subject. Commands for different subjects do not
        /// conflict.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="subject">The subject, which must not be null or empty.</param>
        /// <returns>The id.</returns>
        public static AggregateId OfSubject(StreamId stream, string subject) =>
            OfStream(stream).WithSubject(subject);

        /// <summary>Selects the events of one subject in a stream with a name.</summary>
        /// <param name="stream">The stream's name.</param>
        /// <param name="subject">The subject, which must not be null or empty.</param>
        /// <returns>The id.</returns>
        public static AggregateId OfSubject(string stream, string subject) =>
            OfStream(stream).WithSubject(subject);

        private AggregateId WithSubject(string subject) =>
            string.IsNullOrEmpty(subject)
                ? throw new InvalidArgumentException(
                    "subject is empty; use OfStream for a whole stream")
                : new(Stream, StreamName, subject);
    }
}

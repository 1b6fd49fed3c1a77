namespace Kimberlite.Client.Testing
{
    /// <summary>Creates events, to test a handler without a database.</summary>
    public static class TestEvents
    {
        /// <summary>Creates an event as a read would return it.</summary>
        /// <param name="content">Its data and attributes.</param>
        /// <param name="offset">Its offset.</param>
        /// <param name="timestampNs">Its commit time, in nanoseconds since the Unix epoch.</param>
        /// <returns>An event without an origin.</returns>
        public static Event Recorded(NewEvent content, long offset = 0, long timestampNs = 0) =>
            new Event
            {
                Offset = offset,
                TimestampNs = timestampNs,
                Data = (content ?? throw new InvalidArgumentException("content is null")).Data,
                Type = content.Type,
                Subject = content.Subject,
                EventId = content.EventId,
                TimeNs = content.TimeNs,
                Metadata = content.Metadata,
            };
    }
}

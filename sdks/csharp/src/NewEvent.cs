using System;
#if NETCOREAPP
using System.Collections.Generic;
using System.Text.Json;
#endif

namespace Kimberlite.Client
{
    /// <summary>An event to append: its data, and any of the attributes type, subject, id, time and
    /// metadata.</summary>
    /// <remarks><c>new NewEvent(json, type: "visit.created", subject: "patient/7")</c>. Its
    /// properties never change, and the append checks them. Type, subject and id have at most 255
    /// bytes of UTF-8 and no control characters; empty text means none.</remarks>
    public sealed class NewEvent
    {
        /// <summary>Creates an event of text.</summary>
        /// <param name="text">Its data, which is stored as UTF-8.</param>
        /// <param name="type">What has happened.</param>
        /// <param name="subject">Whom or what it is about: a pseudonym, never a name.</param>
        /// <param name="eventId">The writer's id for it.</param>
        public NewEvent(
            string text, string? type = null, string? subject = null, string? eventId = null)
            : this(Client.Text.Utf8(text, nameof(text)), type, subject, eventId, null, null)
        {
        }

        /// <summary>Creates an event of bytes.</summary>
        /// <param name="data">Its data, which only the append copies.</param>
        /// <param name="type">What has happened.</param>
        /// <param name="subject">Whom or what it is about: a pseudonym, never a name.</param>
        /// <param name="eventId">The writer's id for it.</param>
        public NewEvent(
            byte[] data, string? type = null, string? subject = null, string? eventId = null)
            : this(Present(data), type, subject, eventId, null, null)
        {
        }

        /// <summary>Creates an event of bytes.</summary>
        /// <param name="data">Its data, which only the append copies.</param>
        /// <param name="type">What has happened.</param>
        /// <param name="subject">Whom or what it is about: a pseudonym, never a name.</param>
        /// <param name="eventId">The writer's id for it.</param>
        public NewEvent(
            ReadOnlyMemory<byte> data,
            string? type = null,
            string? subject = null,
            string? eventId = null)
            : this(data, type, subject, eventId, null, null)
        {
        }

        internal NewEvent(
            ReadOnlyMemory<byte> data,
            string? type,
            string? subject,
            string? eventId,
            long? timeNs,
            string? metadata)
        {
            Data = data;
            Type = NullIfEmpty(type);
            Subject = NullIfEmpty(subject);
            EventId = NullIfEmpty(eventId);
            TimeNs = timeNs;
            Metadata = NullIfEmpty(metadata);
        }

        /// <summary>Its data.</summary>
        public ReadOnlyMemory<byte> Data { get; }

        /// <summary>Its data as UTF-8 text.</summary>
        public string Text => System.Text.Encoding.UTF8.GetString(Data.Span);

        /// <summary>What has happened, such as <c>visit.created</c>; null if it has no
        /// type.</summary>
        public string? Type { get; }

        /// <summary>Whom or what it is about, such as <c>patient/7</c>; null if it has no
        /// subject.</summary>
        public string? Subject { get; }

        /// <summary>The writer's id for it; null if it has none.</summary>
        public string? EventId { get; }

        /// <summary>When it happened, in nanoseconds since the Unix epoch, negative before 1970;
        /// null if it has no time.</summary>
        public long? TimeNs { get; }

        /// <summary>When it happened, rounded down to 100 ns; null if it has no time.</summary>
        public DateTimeOffset? Time => Times.OfSigned(TimeNs);

        /// <summary>The text of a JSON object, exactly as it was given; null if it has no
        /// metadata.</summary>
        public string? Metadata { get; }

        /// <summary>An event of text without attributes, to stand among others.</summary>
        /// <param name="text">Its text.</param>
        public static implicit operator NewEvent(string text) => new NewEvent(text);

        /// <summary>An event of bytes without attributes, to stand among others.</summary>
        /// <param name="data">Its data.</param>
        public static implicit operator NewEvent(byte[] data) => new NewEvent(data);

        /// <summary>Parses CloudEvents 1.0. Members other than the data, type, subject, id and time
        /// become metadata.</summary>
        /// <param name="json">One CloudEvent in JSON, or an array of them.</param>
        /// <returns>The events, in order.</returns>
        /// <exception cref="InvalidArgumentException">Names the event and the member that is
        /// wrong.</exception>
        public static NewEvent[] FromCloudEvents(string json) => CloudEvents.Parse(json);

        /// <summary>The same event with the time when it happened.</summary>
        /// <param name="time">From September 1677 to April 2262.</param>
        /// <returns>A new event.</returns>
        /// <exception cref="InvalidArgumentException">The time is outside that range.</exception>
        public NewEvent WithTime(DateTimeOffset time) => WithTimeNs(Times.SignedNs(time.UtcTicks));

        /// <summary>The same event with the time when it happened.</summary>
        /// <param name="time">UTC or local, from September 1677 to April 2262.</param>
        /// <returns>A new event.</returns>
        /// <exception cref="InvalidArgumentException">The time is outside that range, or has no
        /// zone.</exception>
        public NewEvent WithTime(DateTime time) =>
            time.Kind == DateTimeKind.Unspecified
                ? throw new InvalidArgumentException(
                    "time has no time zone; use a DateTimeOffset, or DateTime.SpecifyKind")
                : WithTimeNs(Times.SignedNs(time.ToUniversalTime().Ticks));

        /// <summary>The same event with the time when it happened.</summary>
        /// <param name="timeNs">Nanoseconds since the Unix epoch; null for none.</param>
        /// <returns>A new event.</returns>
        public NewEvent WithTimeNs(long? timeNs) =>
            new NewEvent(Data, Type, Subject, EventId, timeNs, Metadata);

        /// <summary>The same event with metadata, such as a trace context.</summary>
        /// <param name="json">The text of a JSON object, at most 16 KiB; null for none.</param>
        /// <returns>A new event.</returns>
        public NewEvent WithMetadata(string? json) =>
            new NewEvent(Data, Type, Subject, EventId, TimeNs, json);

#if NETCOREAPP
        /// <summary>The same event with metadata, such as a trace context.</summary>
        /// <typeparam name="T">A type that System.Text.Json can write.</typeparam>
        /// <param name="members">The members by name, such as a dictionary.</param>
        /// <returns>A new event.</returns>
        public NewEvent WithMetadata<T>(IEnumerable<KeyValuePair<string, T>> members) =>
            WithMetadata(MetadataJson.Format(members));

        /// <summary>Parses its metadata.</summary>
        /// <returns>The members by name; none if it has no metadata.</returns>
        public IReadOnlyDictionary<string, JsonElement> ParseMetadata() =>
            MetadataJson.Parse(Metadata);
#endif

        /// <summary>Returns the size, but neither data nor attributes, so that the text can be
        /// logged.</summary>
        /// <returns>The text.</returns>
        public override string ToString() => $"NewEvent({Data.Length} bytes)";

        private static byte[] Present(byte[] data) =>
            data ?? throw new InvalidArgumentException("data is null");

        private static string? NullIfEmpty(string? text) => text?.Length == 0 ? null : text;
    }
}

using System;
using System.Buffers.Binary;
using System.Collections;
using System.Collections.Generic;
using System.Runtime.Serialization;
using System.Text;
#if NETCOREAPP
using System.Text.Json;
using System.Text.Json.Serialization;
#endif

namespace Kimberlite.Client
{
    /// <summary>An event of a stream.</summary>
    /// <remarks>It refers to memory shared with other events, up to 80 KB. To keep an event for a
    /// long time, keep a copy of its data, <c>Data.ToArray()</c>, or <see cref="ToNewEvent"/>. Its
    /// attributes are decoded on each access. Only the events of filters, followers and named
    /// readers have an origin, which says where they are and who wrote them.</remarks>
    [Serializable]
    public readonly struct Event : ISerializable
    {
        private readonly PagePart part;
        private readonly int index;

        internal Event(PagePart part, int index)
        {
            this.part = part;
            this.index = index;
        }

        /// <summary>Its offset in the stream, counted from 0.</summary>
        public long Offset
        {
            get => part.Offset(index);
            init => this = Changed(copy => copy.FirstOffset = value);
        }

        /// <summary>When it was committed, in nanoseconds since the Unix epoch.</summary>
        public long TimestampNs
        {
            get => part.TimestampNs(index);
            init => this = Changed(copy => copy.CommittedNs = value);
        }

        /// <summary>When it was committed.</summary>
        public DateTimeOffset Timestamp => Times.Of(TimestampNs);

        /// <summary>Its data, without a copy; in JSON it is base64.</summary>
#if NETCOREAPP
        [JsonConverter(typeof(BytesAsJson))]
#endif
        public ReadOnlyMemory<byte> Data
        {
            get => part.Data(index);
            init => this = Changed(copy => copy.Bytes = value);
        }

        /// <summary>Its data as UTF-8 text.</summary>
        public string Text => Encoding.UTF8.GetString(part.Span(index));

        /// <summary>The number of bytes of its data.</summary>
        public int Size => part.Span(index).Length;

        /// <summary>What has happened, such as <c>visit.created</c>; null if it has no
        /// type.</summary>
        public string? Type
        {
            get => TextOf(Abi.AttributeType);
            init => this = Changed(copy => copy.SetText(Abi.AttributeType, value));
        }

        /// <summary>Whom or what it is about, such as <c>patient/7</c>; null if it has no
        /// subject.</summary>
        public string? Subject
        {
            get => TextOf(Abi.AttributeSubject);
            init => this = Changed(copy => copy.SetText(Abi.AttributeSubject, value));
        }

        /// <summary>The writer's id for it; null if it has none.</summary>
        public string? EventId
        {
            get => TextOf(Abi.AttributeEventId);
            init => this = Changed(copy => copy.SetText(Abi.AttributeEventId, value));
        }

        /// <summary>When it happened, in nanoseconds since the Unix epoch, negative before 1970;
        /// null if it has no time.</summary>
        public long? TimeNs
        {
            get
            {
                ReadOnlySpan<byte> value = part.Value(Abi.AttributeTime, index);
                return value.IsEmpty ? (long?)null : BinaryPrimitives.ReadInt64LittleEndian(value);
            }
            init => this = Changed(copy => copy.SetTime(value));
        }

        /// <summary>When it happened, rounded down to 100 ns; null if it has no time.</summary>
        public DateTimeOffset? Time => Times.OfSigned(TimeNs);

        /// <summary>The text of a JSON object, exactly as it was given; null if it has no
        /// metadata.</summary>
        public string? Metadata
        {
            get => TextOf(Abi.AttributeMetadata);
            init => this = Changed(copy => copy.SetText(Abi.AttributeMetadata, value));
        }

        /// <summary>The id of its stream; null without an origin.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public StreamId? StreamId
        {
            get => Source?.StreamId;
            init => this = WithSource(source => source with { StreamId = value });
        }

        /// <summary>Its stream id, offset and commit time, separated by hyphens; null without an
        /// origin. No other event has this identity, even after a restore.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public string? Identity =>
            StreamId is StreamId id ? $"{id.Value}-{Offset}-{TimestampNs}" : null;

        /// <summary>The name of its stream; null without an origin.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public string? Stream
        {
            get => Source?.Stream;
            init => this = WithSource(source => source with { Stream = value });
        }

        /// <summary>The position of its append or transaction; null without an origin.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public long? Position
        {
            get => part.Position(index);
            init => this = Changed(copy => copy.OwnPosition = value);
        }

        /// <summary>The place right after it, to commit or to follow from; null without an
        /// origin.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public Place? NextPlace => Position is long position && StreamId is StreamId id
            ? new Place(position, id, Offset + 1)
            : (Place?)null;

        /// <summary>The principal of the token with which it was written; null without an origin,
        /// or if that was not recorded.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public string? WrittenBy
        {
            get => Source?.WrittenBy;
            init => this = WithSource(source => source with { WrittenBy = value });
        }

        /// <summary>The person for whom it was written, as its writer claims; null without an
        /// origin, or if none was named.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public string? ActingFor
        {
            get => Source?.ActingFor;
            init => this = WithSource(source => source with { ActingFor = value });
        }

        /// <summary>Why it was written, as its writer claims; null without an origin, or if no
        /// purpose was named.</summary>
#if NET8_0_OR_GREATER
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
#endif
        public string? Purpose
        {
            get => Source?.Purpose;
            init => this = WithSource(source => source with { Purpose = value });
        }

        /// <summary>Returns a changed copy, because other events may share the original's
        /// memory.</summary>
        private Event Changed(Action<DetachedPart> change)
        {
            var copy = new DetachedPart(part, index);
            change(copy);
            return new Event(copy, 0);
        }

        private Event WithSource(Func<Source, Source> change) =>
            Changed(copy => copy.OwnSource = change(copy.OwnSource));

        private Source? Source => part.Source(index);

        private string? TextOf(uint attribute)
        {
            ReadOnlySpan<byte> value = part.Value(attribute, index);
            return value.IsEmpty ? null : Encoding.UTF8.GetString(value);
        }

#if NETCOREAPP
        /// <summary>Parses its metadata.</summary>
        /// <returns>The members by name; none if it has no metadata.</returns>
        public IReadOnlyDictionary<string, JsonElement> ParseMetadata() =>
            MetadataJson.Parse(Metadata);
#endif

        /// <summary>Copies its data and attributes, to append them elsewhere or to keep them
        /// without their page.</summary>
        /// <returns>The copy.</returns>
        public NewEvent ToNewEvent() =>
            new NewEvent(part.Span(index).ToArray(), Type, Subject, EventId, TimeNs, Metadata);

        /// <summary>Writes the event as a CloudEvent 1.0. A missing id is derived from its offset
        /// and commit time, and the default type is <c>kimberlite.event</c>.</summary>
        /// <param name="source">A URI for the stream, such as <c>/clinic/visits</c>; a
        /// <c>source</c> in the event's metadata takes precedence.</param>
        /// <returns>One line of JSON.</returns>
        public string ToCloudEvent(string source) => CloudEvents.Format(this, source);

        /// <summary>Passes the properties to Newtonsoft.Json, which cannot read
        /// <c>ReadOnlyMemory</c>.</summary>
        /// <param name="info">Receives the values.</param>
        /// <param name="context">Not used.</param>
        void ISerializable.GetObjectData(SerializationInfo info, StreamingContext context)
        {
            info.AddValue(nameof(Offset), Offset);
            info.AddValue(nameof(TimestampNs), TimestampNs);
            info.AddValue(nameof(Timestamp), Timestamp);
            info.AddValue(nameof(Data), Data.ToArray());
            info.AddValue(nameof(Text), Text);
            info.AddValue(nameof(Size), Size);
            info.AddValue(nameof(Type), Type);
            info.AddValue(nameof(Subject), Subject);
            info.AddValue(nameof(EventId), EventId);
            info.AddValue(nameof(TimeNs), TimeNs);
            info.AddValue(nameof(Time), Time);
            info.AddValue(nameof(Metadata), Metadata);
            if (StreamId != null)
            {
                info.AddValue(nameof(StreamId), StreamId);
                info.AddValue(nameof(Identity), Identity);
                info.AddValue(nameof(Stream), Stream);
                info.AddValue(nameof(Position), Position);
                info.AddValue(nameof(NextPlace), NextPlace);
                info.AddValue(nameof(WrittenBy), WrittenBy);
                info.AddValue(nameof(ActingFor), ActingFor);
                info.AddValue(nameof(Purpose), Purpose);
            }
        }

        /// <summary>Returns the offset and the size, but no data, so that the text can be
        /// logged.</summary>
        /// <returns>The text.</returns>
        public override string ToString() => $"Event(offset {Offset}, {Size} bytes)";
    }

    /// <summary>Events that were read together, in order.</summary>
    public sealed class Page : IReadOnlyList<Event>
    {
        private readonly PagePart[] parts;

        /// <summary>The index of the first event in the library's page; those before it were
        /// already taken.</summary>
        private readonly int first;

        internal unsafe Page(KmbPage* page, PagePart[] parts)
        {
            this.parts = parts;
            Count = (int)page->Count;
            FirstOffset = (long)page->FirstOffset;
            ResumeOffset = (long)page->NextOffset;
            StreamEndOffset = (long)page->EndOffset;
            Position = (long)page->Position;
            DataBytes = (long)page->DataLen;
        }

        private Page(Page page, int taken)
        {
            parts = page.parts;
            Count = page.Count - taken;
            first = page.first + taken;
            FirstOffset = page[taken].Offset;
            ResumeOffset = page.ResumeOffset;
            StreamEndOffset = page.StreamEndOffset;
            Position = page.Position;
            for (int i = 0; i < Count; i++)
            {
                DataBytes += this[i].Size;
            }
        }

        /// <summary>The number of events; 0 at the end of the stream.</summary>
        public int Count { get; }

        /// <summary>The offset of the first event. In a forward read without a filter, the others
        /// follow without gaps.</summary>
        public long FirstOffset { get; }

        /// <summary>Where the next read continues. Pass it as <see cref="ReadOptions.FromOffset"/>,
        /// or as <see cref="ReadOptions.BeforeOffset"/> when reading backwards. A subscription to
        /// all streams has a <see cref="Subscription.Place"/> instead.</summary>
        public long ResumeOffset { get; }

        /// <summary>The stream's next offset at the time of the read.</summary>
        public long StreamEndOffset { get; }

        /// <summary>The position that the page reflects.</summary>
        public long Position { get; }

        /// <summary>The number of bytes of data of all events.</summary>
        public long DataBytes { get; }

        /// <summary>Returns the event at an index, starting at 0.</summary>
        /// <param name="index">The index.</param>
        /// <returns>The event.</returns>
        public Event this[int index]
        {
            get
            {
                if ((uint)index >= (uint)Count)
                {
                    throw new ArgumentOutOfRangeException(
                        nameof(index),
                        $"index {index} is out of range: the page has {Count} events");
                }
                int at = first + index;
                int i = parts.Length - 1;
                while (parts[i].FirstIndex > at)
                {
                    i--;
                }
                return new Event(parts[i], at - parts[i].FirstIndex);
            }
        }

        /// <summary>Keeps a page of <see cref="KimberliteClient.ForEachPageAsync"/> beyond the
        /// function that received it, without copying it. Other pages are copies and do not need
        /// this.</summary>
        /// <returns>The page's owner, which should be disposed.</returns>
        public RetainedPage Retain() =>
            parts.Length == 1 && parts[0] is LentPart lent ? lent.Retain() : new RetainedPage(this);

        /// <summary>Copies a page of the library, which its owner still has to free.</summary>
        internal static unsafe Page Copy(KmbPage* page) => new Page(page, CopiedPart.All(page));

        /// <summary>Returns the rest of a page after its first events, which must not be
        /// all.</summary>
        internal Page Without(int taken) => taken == 0 ? this : new Page(this, taken);

        /// <summary>The events in order.</summary>
        /// <returns>An enumerator, which does not allocate memory.</returns>
        public Enumerator GetEnumerator() => new Enumerator(this);

        IEnumerator<Event> IEnumerable<Event>.GetEnumerator() => GetEnumerator();

        IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

        /// <summary>Returns the number of events, but no data, so that the text can be
        /// logged.</summary>
        /// <returns>The text.</returns>
        public override string ToString() => $"Page({Count} events from {FirstOffset})";

        /// <summary>Iterates over a page.</summary>
        public struct Enumerator : IEnumerator<Event>
        {
            private readonly Page page;
            private int part;
            private int next;

            internal Enumerator(Page page)
            {
                this.page = page;
                part = 0;
                next = page.first;
                Current = default;
            }

            /// <inheritdoc/>
            public Event Current { get; private set; }

            object IEnumerator.Current => Current;

            /// <inheritdoc/>
            public bool MoveNext()
            {
                if (next >= page.first + page.Count)
                {
                    return false;
                }
                PagePart[] all = page.parts;
                while (part + 1 < all.Length && all[part + 1].FirstIndex <= next)
                {
                    part++;
                }
                Current = new Event(all[part], next - all[part].FirstIndex);
                next++;
                return true;
            }

            /// <inheritdoc/>
            public void Reset() => this = new Enumerator(page);

            /// <inheritdoc/>
            public void Dispose()
            {
            }
        }
    }
}

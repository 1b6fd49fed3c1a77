using System;
using System.Runtime.Serialization;
#if NETCOREAPP
using System.Text.Json.Serialization;
#endif

namespace Kimberlite.Client
{
    /// <summary>The id of a stream within its tenant.</summary>
    public readonly struct StreamId : IEquatable<StreamId>
    {
        /// <summary>Creates a stream's id from a stored number.</summary>
        /// <param name="value">The number.</param>
        public StreamId(long value) => Value = value;

        /// <summary>The number.</summary>
        public long Value { get; init; }

        /// <summary>Whether both identify the same stream.</summary>
        /// <param name="left">The first id.</param>
        /// <param name="right">The second id.</param>
        /// <returns>Whether they are equal.</returns>
        public static bool operator ==(StreamId left, StreamId right) => left.Equals(right);

        /// <summary>Whether they identify different streams.</summary>
        /// <param name="left">The first id.</param>
        /// <param name="right">The second id.</param>
        /// <returns>Whether they differ.</returns>
        public static bool operator !=(StreamId left, StreamId right) => !left.Equals(right);

        /// <inheritdoc/>
        public bool Equals(StreamId other) => Value == other.Value;

        /// <inheritdoc/>
        public override bool Equals(object? other) => other is StreamId stream && Equals(stream);

        /// <inheritdoc/>
        public override int GetHashCode() => Value.GetHashCode();

        /// <inheritdoc/>
        public override string ToString() => ((ulong)Value).ToString();
    }

    /// <summary>Identifies an append whose outcome is unknown, by its producer and the producer's
    /// number for it.</summary>
    public readonly struct AppendKey
    {
        /// <summary>Creates a key with a producer from
        /// <see cref="KimberliteClient.OpenProducerAsync"/>.</summary>
        /// <param name="producerId">The producer.</param>
        /// <param name="sequence">The append's number, from 1.</param>
        public AppendKey(long producerId, long sequence)
        {
            ProducerId = producerId;
            Sequence = sequence;
        }

        /// <summary>The id of the producer.</summary>
        public long ProducerId { get; init; }

        /// <summary>The append's number.</summary>
        public long Sequence { get; init; }

        /// <inheritdoc/>
        public override string ToString() => $"AppendKey({ProducerId}, {Sequence})";
    }

    /// <summary>The result of an append. A repeat equals the original.</summary>
    public readonly struct AppendResult : IEquatable<AppendResult>
    {
        internal AppendResult(
            long firstOffset, int count, long timestampNs, long position, uint repeat)
        {
            Repeated = IsRepeat(repeat);
            FirstOffset = firstOffset;
            Count = count;
            TimestampNs = timestampNs;
            Position = position;
        }

        /// <summary>The offset of the first event; the others follow without gaps.</summary>
        public long FirstOffset { get; init; }

        /// <summary>The number of events appended.</summary>
        public int Count { get; init; }

        /// <summary>When they were committed, in nanoseconds since the Unix epoch.</summary>
        public long TimestampNs { get; init; }

        /// <summary>When they were committed.</summary>
        public DateTimeOffset Timestamp => Times.Of(TimestampNs);

        /// <summary>The position of the append, for <see cref="At.Position"/>.</summary>
        public long Position { get; init; }

        /// <summary>Whether an idempotent append found its events already stored; null if the
        /// server did not report it.</summary>
        public bool? Repeated { get; init; }

        /// <summary>Whether two results describe the same events.</summary>
        /// <param name="left">One result.</param>
        /// <param name="right">The other.</param>
        public static bool operator ==(AppendResult left, AppendResult right) =>
            left.Equals(right);

        /// <summary>Whether two results describe different events.</summary>
        /// <param name="left">One result.</param>
        /// <param name="right">The other.</param>
        public static bool operator !=(AppendResult left, AppendResult right) =>
            !left.Equals(right);

        /// <inheritdoc/>
        public bool Equals(AppendResult other) =>
            (FirstOffset, Count, TimestampNs, Position)
                == (other.FirstOffset, other.Count, other.TimestampNs, other.Position);

        /// <inheritdoc/>
        public override bool Equals(object? obj) => obj is AppendResult other && Equals(other);

        /// <inheritdoc/>
        public override int GetHashCode() => (FirstOffset, Position).GetHashCode();

        internal static bool? IsRepeat(uint repeat) =>
            repeat == Abi.RepeatUnknown ? (bool?)null : repeat == Abi.RepeatYes;
    }

    /// <summary>A moment in the past whose state a query sees.</summary>
    public readonly struct At
    {
        private At(uint kind, long number)
        {
            Kind = (byte)kind;
            Number = number;
        }

        /// <summary>The position; null unless the moment is one.</summary>
        public long? AsOfPosition
        {
            get => Kind == Abi.AtPosition ? Number : null;
            init => this = value is long position ? Position(position) : this;
        }

        /// <summary>The time in nanoseconds since the Unix epoch; null unless the moment is
        /// one.</summary>
        public long? AsOfTimestampNs
        {
            get => Kind == Abi.AtTimestamp ? Number : null;
            init => this = value is long time ? TimestampNs(time) : this;
        }

        internal byte Kind { get; }

        internal long Number { get; }

        /// <summary>The moment of a position, which every result has.</summary>
        /// <param name="position">The position.</param>
        /// <returns>The moment.</returns>
        public static At Position(long position) => new At(Abi.AtPosition, position);

        /// <summary>The moment of a time, including everything that was committed until then, so
        /// that an event's own time includes the event.</summary>
        /// <param name="time">The time.</param>
        /// <returns>The moment.</returns>
        public static At Time(DateTimeOffset time) => TimestampNs(Times.LastNs(time));

        /// <summary>The moment of a time in nanoseconds since the Unix epoch, as events have
        /// it.</summary>
        /// <param name="timestampNs">The time.</param>
        /// <returns>The moment.</returns>
        public static At TimestampNs(long timestampNs) => new At(Abi.AtTimestamp, timestampNs);
    }

    /// <summary>Information about a stream.</summary>
    public sealed class StreamInfo
    {
        private readonly byte[] head = Array.Empty<byte>();

        /// <summary>Creates an empty value, for deserializers and tests.</summary>
        public StreamInfo()
        {
        }

        internal unsafe StreamInfo(KmbStreamInfo* info)
        {
            Id = new StreamId((long)info->StreamId);
            Name = Text.Of(info->Name, info->NameLen);
            DataClass = (DataClass)info->DataClass;
            NextOffset = (long)info->NextOffset;
            CreatedNs = (long)info->CreatedNs;
            LastTimestampNs = (long)info->LastTimestampNs;
            DataBytes = (long)info->DataBytes;
            head = new ReadOnlySpan<byte>(info->Head, Abi.HashBytes).ToArray();
        }

        private StreamInfo(RecordReader r)
        {
            Id = new StreamId(r.Number());
            Name = r.Text();
            DataClass = (DataClass)r.Number();
            NextOffset = r.Number();
            CreatedNs = r.Number();
            LastTimestampNs = r.Number();
            DataBytes = r.Number();
            head = r.Data().ToArray();
        }

        internal static StreamInfo Read(RecordReader r) => new StreamInfo(r);

        /// <summary>Its id.</summary>
        public StreamId Id { get; init; }

        /// <summary>Its name.</summary>
        public string Name { get; init; } = "";

        /// <summary>The class of its data.</summary>
        public DataClass DataClass { get; init; }

        /// <summary>The offset of the next event: the number of events, including expired
        /// ones.</summary>
        public long NextOffset { get; init; }

        /// <summary>When it was created, in nanoseconds since the Unix epoch.</summary>
        public long CreatedNs { get; init; }

        /// <summary>When it was created.</summary>
        public DateTimeOffset Created => Times.Of(CreatedNs);

        /// <summary>When its newest event was committed, in nanoseconds since the Unix epoch; 0 if
        /// it has no events.</summary>
        public long LastTimestampNs { get; init; }

        /// <summary>The size of its event data, in bytes.</summary>
        public long DataBytes { get; init; }

        /// <summary>The last hash of its chain, 32 bytes.</summary>
        /// <remarks>Newtonsoft.Json cannot read <c>ReadOnlyMemory</c>, so it leaves this out and
        /// writes <see cref="HeadHex"/>.</remarks>
        [IgnoreDataMember]
#if NETCOREAPP
        [JsonConverter(typeof(BytesAsJson))]
#endif
        public ReadOnlyMemory<byte> Head => head;

        /// <summary>The last hash of its chain, as hexadecimal digits.</summary>
        public string HeadHex
        {
            get => Text.Hex(head);
            init => head = Text.FromHex(value, nameof(HeadHex));
        }

        internal static unsafe StreamInfo First(KmbCompletion* completion) =>
            new StreamInfo(((KmbStreamList*)completion->Result)->Streams);

        /// <inheritdoc/>
        public override string ToString() =>
            $"StreamInfo({Id} {Name}, {DataClass}, next offset {NextOffset}, head {HeadHex})";
    }

    /// <summary>The result of verifying a stream's hash chain.</summary>
    public sealed class Verification
    {
        private readonly byte[] head = Array.Empty<byte>();

        /// <summary>Creates an empty value, for deserializers and tests.</summary>
        public Verification()
        {
        }

        private Verification(RecordReader r)
        {
            Valid = r.Number() != 0;
            Count = r.Number();
            long bad = r.Number();
            FirstBadOffset = (ulong)bad == Abi.NoOffset ? (long?)null : bad;
            head = r.Data().ToArray();
            Position = r.Number();
        }

        internal static Verification Read(RecordReader r) => new Verification(r);

        /// <summary>Whether every block matches the chain, so that nothing was altered.</summary>
        public bool Valid { get; init; }

        /// <summary>The number of events verified.</summary>
        public long Count { get; init; }

        /// <summary>The first offset of the block that does not match the chain; null if all blocks
        /// match.</summary>
        public long? FirstBadOffset { get; init; }

        /// <summary>The position that the result reflects.</summary>
        public long Position { get; init; }

        /// <summary>The last hash of the chain that was verified, 32 bytes.</summary>
        /// <remarks>Newtonsoft.Json cannot read <c>ReadOnlyMemory</c>, so it leaves this out and
        /// writes <see cref="HeadHex"/>.</remarks>
        [IgnoreDataMember]
#if NETCOREAPP
        [JsonConverter(typeof(BytesAsJson))]
#endif
        public ReadOnlyMemory<byte> Head => head;

        /// <summary>The last hash of the chain that was verified, as hexadecimal digits.</summary>
        public string HeadHex
        {
            get => Text.Hex(head);
            init => head = Text.FromHex(value, nameof(HeadHex));
        }

        /// <inheritdoc/>
        public override string ToString() =>
            $"Verification(valid: {Valid}, {Count} events, head {HeadHex})";
    }
}

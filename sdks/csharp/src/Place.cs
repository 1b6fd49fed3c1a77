using System;

namespace Kimberlite.Client
{
    /// <summary>A point in the order of a tenant's events, which is by position, stream id and
    /// offset. The events from it on come next.</summary>
    public readonly struct Place : IEquatable<Place>
    {
        /// <summary>Creates a place from stored numbers.</summary>
        /// <param name="position">A position.</param>
        /// <param name="streamId">A stream within that position; 0 for all.</param>
        /// <param name="offset">An offset of that stream.</param>
        public Place(long position, StreamId streamId, long offset)
        {
            Position = (long)Times.Count(position, nameof(position));
            StreamId = streamId;
            Offset = (long)Times.Count(offset, nameof(offset));
        }

        internal Place(KmbPlace place)
        {
            Position = (long)place.Position;
            StreamId = new StreamId((long)place.StreamId);
            Offset = (long)place.Offset;
        }

        /// <summary>The place before all events, which is the default.</summary>
        public static Place Start => default;

        /// <summary>Stands for the place after all events at the time of the call that it is passed
        /// to.</summary>
        public static Place Now => new Place(new KmbPlace { Position = Abi.FromNow });

        /// <summary>A position.</summary>
        public long Position { get; init; }

        /// <summary>A stream within that position; 0 for all.</summary>
        public StreamId StreamId { get; init; }

        /// <summary>An offset of that stream.</summary>
        public long Offset { get; init; }

        /// <summary>Whether both are the same place.</summary>
        /// <param name="left">The first place.</param>
        /// <param name="right">The second place.</param>
        /// <returns>Whether they are equal.</returns>
        public static bool operator ==(Place left, Place right) => left.Equals(right);

        /// <summary>Whether they are different places.</summary>
        /// <param name="left">The first place.</param>
        /// <param name="right">The second place.</param>
        /// <returns>Whether they differ.</returns>
        public static bool operator !=(Place left, Place right) => !left.Equals(right);

        /// <summary>The place before all events of a position.</summary>
        /// <param name="position">The position, such as that of an append.</param>
        /// <returns>The place.</returns>
        public static Place Before(long position) => new Place(position, default, 0);

        /// <inheritdoc/>
        public bool Equals(Place other) =>
            Position == other.Position && StreamId == other.StreamId && Offset == other.Offset;

        /// <inheritdoc/>
        public override bool Equals(object? other) => other is Place place && Equals(place);

        /// <inheritdoc/>
        public override int GetHashCode() => HashCode.Combine(Position, StreamId, Offset);

        /// <inheritdoc/>
        public override string ToString() =>
            $"Place(position {Position}, stream {StreamId}, offset {Offset})";

        internal KmbPlace ToNative() => new KmbPlace
        {
            Position = this == Now ? Abi.FromNow : Times.Count(Position, nameof(Position)),
            StreamId = (ulong)StreamId.Value,
            Offset = Times.Count(Offset, nameof(Offset)),
        };
    }
}

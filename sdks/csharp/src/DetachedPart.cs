using System;
using System.Buffers.Binary;

namespace Kimberlite.Client
{
    /// <summary>One event that belongs to no page, such as one that was read from JSON.</summary>
    internal sealed class DetachedPart : PagePart
    {
        private readonly byte[]?[] values = new byte[Abi.AttributeMetadata + 1][];

        /// <summary>Copies an event of another part, if there is one.</summary>
        internal DetachedPart(PagePart? part, int index)
            : base(part?.Offset(index) ?? 0, 0, null)
        {
            CommittedNs = part?.TimestampNs(index) ?? 0;
            Bytes = part?.Data(index) ?? default;
            OwnSource = part?.Source(index) ?? new Source();
            OwnPosition = part?.Position(index);
            for (uint attribute = 0; attribute < values.Length; attribute++)
            {
                values[attribute] = part?.Value(attribute, index).ToArray();
            }
        }

        internal long CommittedNs { get; set; }

        internal ReadOnlyMemory<byte> Bytes { get; set; }

        internal Source OwnSource { get; set; }

        internal long? OwnPosition { get; set; }

        internal void SetText(uint attribute, string? text) =>
            values[attribute] = Text.Utf8(text ?? "", "an attribute");

        internal void SetTime(long? timeNs)
        {
            var value = new byte[sizeof(long)];
            BinaryPrimitives.WriteInt64LittleEndian(value, timeNs ?? 0);
            values[Abi.AttributeTime] = timeNs == null ? null : value;
        }

        internal override Source? Source(int index) => OwnSource;

        internal override long? Position(int index) => OwnPosition;

        internal override long TimestampNs(int index) => CommittedNs;

        internal override ReadOnlyMemory<byte> Data(int index) => Bytes;

        internal override ReadOnlySpan<byte> Span(int index) => Bytes.Span;

        internal override ReadOnlySpan<byte> Value(uint attribute, int index) => values[attribute];
    }
}

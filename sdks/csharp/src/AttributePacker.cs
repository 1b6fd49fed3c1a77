using System;
using System.Buffers;
using System.Buffers.Binary;
using System.Text;

namespace Kimberlite.Client
{
    /// <summary>Packs events with attributes for the library: their data, then a column for each
    /// attribute that one of them has.</summary>
    internal static class AttributePacker
    {
        /// <summary>In the order of their numbers, which is that of the columns.</summary>
        private static readonly Column[] Columns =
        {
            new TextColumn(Abi.AttributeType, nameof(NewEvent.Type), one => one.Type),
            new TextColumn(Abi.AttributeSubject, nameof(NewEvent.Subject), one => one.Subject),
            new TextColumn(Abi.AttributeEventId, nameof(NewEvent.EventId), one => one.EventId),
            new TimeColumn(),
            new TextColumn(Abi.AttributeMetadata, nameof(NewEvent.Metadata), one => one.Metadata),
        };

        /// <summary>The array must not change meanwhile.</summary>
        internal static Packed Pack(NewEvent[] events)
        {
            int count = events.Length;
            uint[] lengths = ArrayPool<uint>.Shared.Rent(count * (1 + Columns.Length));
            for (int i = 0; i < count; i++)
            {
                NewEvent one =
                    events[i] ?? throw new InvalidArgumentException($"events[{i}] is null");
                lengths[i] = (uint)one.Data.Length;
            }
            uint set = 0;
            int values = count;
            foreach (Column column in Columns)
            {
                // The next column overwrites the lengths of one that no event has.
                if (column.Measure(events, lengths.AsSpan(values, count)))
                {
                    set |= column.Bit;
                    values += count;
                }
            }
            byte[] packed = Packed.Room(lengths.AsSpan(0, values));
            int size = Write(events, set, packed);
            return new Packed(packed.AsMemory(0, size), packed, lengths, count, set, values);
        }

        private static int Write(NewEvent[] events, uint set, Span<byte> room)
        {
            int size = 0;
            foreach (NewEvent one in events)
            {
                one.Data.Span.CopyTo(room.Slice(size));
                size += one.Data.Length;
            }
            foreach (Column column in Columns)
            {
                for (int i = 0; (set & column.Bit) != 0 && i < events.Length; i++)
                {
                    size += column.Write(events[i], room.Slice(size));
                }
            }
            return size;
        }

        private abstract class Column
        {
            protected Column(uint attribute) => Bit = 1u << (int)attribute;

            internal uint Bit { get; }

            /// <summary>Writes the length of each value; returns whether there is any.</summary>
            internal bool Measure(NewEvent[] events, Span<uint> lengths)
            {
                uint any = 0;
                for (int i = 0; i < events.Length; i++)
                {
                    any |= lengths[i] = (uint)Length(events[i], i);
                }
                return any != 0;
            }

            /// <summary>Writes an event's value; returns its length.</summary>
            internal abstract int Write(NewEvent one, Span<byte> room);

            protected abstract int Length(NewEvent one, int index);
        }

        private sealed class TextColumn : Column
        {
            private readonly string name;
            private readonly Func<NewEvent, string?> value;

            internal TextColumn(uint attribute, string name, Func<NewEvent, string?> value)
                : base(attribute)
            {
                this.name = name;
                this.value = value;
            }

            internal override int Write(NewEvent one, Span<byte> room) =>
                value(one) is string text ? Text.Strict.GetBytes(text, room) : 0;

            protected override int Length(NewEvent one, int index)
            {
                try
                {
                    return value(one) is string text ? Text.Strict.GetByteCount(text) : 0;
                }
                catch (EncoderFallbackException e)
                {
                    throw Text.LoneSurrogate($"events[{index}].{name}", e);
                }
            }
        }

        private sealed class TimeColumn : Column
        {
            internal TimeColumn()
                : base(Abi.AttributeTime)
            {
            }

            internal override int Write(NewEvent one, Span<byte> room)
            {
                if (one.TimeNs is long ns)
                {
                    BinaryPrimitives.WriteInt64LittleEndian(room, ns);
                    return sizeof(long);
                }
                return 0;
            }

            protected override int Length(NewEvent one, int index) =>
                one.TimeNs.HasValue ? sizeof(long) : 0;
        }
    }
}

using System;
using System.Buffers;
using System.Buffers.Binary;

namespace Kimberlite.Client
{
    /// <summary>Packs events with attributes for the library: their data, then a column for each
    /// attribute that one of them has.</summary>
    internal static class AttributePacker
    {
        /// <summary>The attributes by number, for error messages.</summary>
        private static readonly string[] Members =
        {
            "", ".Type", ".Subject", ".EventId", ".Time", ".Metadata",
        };

        /// <summary>The array must not change meanwhile.</summary>
        internal static Packed Pack(NewEvent[] events)
        {
            byte[] packed = Room(events, out uint set);
            uint[] lengths = ArrayPool<uint>.Shared.Rent(events.Length * Members.Length);
            int size = 0, values = 0;
            foreach (NewEvent one in events)
            {
                ReadOnlySpan<byte> data = one.Data.Span;
                data.CopyTo(packed.AsSpan(size));
                lengths[values++] = (uint)data.Length;
                size += data.Length;
            }
            for (uint attribute = Abi.AttributeType; attribute < Members.Length; attribute++)
            {
                for (int i = 0; (set & Bit(attribute, true)) != 0 && i < events.Length; i++)
                {
                    int length = Write(events[i], i, attribute, packed.AsSpan(size));
                    lengths[values++] = (uint)length;
                    size += length;
                }
            }
            return new Packed(
                packed.AsMemory(0, size), packed, lengths, events.Length, set, values);
        }

        /// <summary>Returns a large enough array, and the attributes that occur. Estimating the
        /// size of text avoids a second pass over it.</summary>
        private static byte[] Room(NewEvent[] events, out uint set)
        {
            long bytes = 0, chars = 0;
            set = 0;
            for (int i = 0; i < events.Length; i++)
            {
                NewEvent one =
                    events[i] ?? throw new InvalidArgumentException($"events[{i}] is null");
                bytes += one.Data.Length + (one.TimeNs == null ? 0L : sizeof(long));
                chars += (one.Type?.Length ?? 0L) + (one.Subject?.Length ?? 0)
                    + (one.EventId?.Length ?? 0) + (one.Metadata?.Length ?? 0);
                set |= Bit(Abi.AttributeType, one.Type != null)
                    | Bit(Abi.AttributeSubject, one.Subject != null)
                    | Bit(Abi.AttributeEventId, one.EventId != null)
                    | Bit(Abi.AttributeTime, one.TimeNs != null)
                    | Bit(Abi.AttributeMetadata, one.Metadata != null);
            }
            return Packed.Room(bytes, chars);
        }

        private static uint Bit(uint attribute, bool present) => present ? 1u << (int)attribute : 0;

        private static int Write(NewEvent one, int index, uint attribute, Span<byte> room)
        {
            if (attribute == Abi.AttributeTime && one.TimeNs is long ns)
            {
                BinaryPrimitives.WriteInt64LittleEndian(room, ns);
                return sizeof(long);
            }
            string? text = attribute switch
            {
                Abi.AttributeType => one.Type,
                Abi.AttributeSubject => one.Subject,
                Abi.AttributeEventId => one.EventId,
                Abi.AttributeMetadata => one.Metadata,
                _ => null,
            };
            return Text.Write(text, room, "events", index, Members[attribute]);
        }
    }
}

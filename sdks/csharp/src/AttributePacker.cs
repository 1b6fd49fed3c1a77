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
        internal static Packed Pack(NewEvent[] events, SendBuffer? buffer = null)
        {
            (long bytes, long chars, uint set) = Measure(events);
            var (packed, rented) = Packed.Room(bytes, chars, buffer);
            Span<byte> room = packed.Span;
            uint[] lengths = ArrayPool<uint>.Shared.Rent(events.Length * Members.Length);
            int size = 0, values = 0;
            foreach (NewEvent one in events)
            {
                ReadOnlySpan<byte> data = one.Data.Span;
                data.CopyTo(room.Slice(size));
                lengths[values++] = (uint)data.Length;
                size += data.Length;
            }
            for (uint attribute = Abi.AttributeType; attribute < Members.Length; attribute++)
            {
                if ((set & Bit(attribute, true)) != 0)
                {
                    Span<uint> column = lengths.AsSpan(values, events.Length);
                    size += attribute == Abi.AttributeTime
                        ? WriteTimes(events, room.Slice(size), column)
                        : WriteTexts(events, attribute, room.Slice(size), column);
                    values += events.Length;
                }
            }
            return new Packed(packed.Slice(0, size), rented, lengths, events.Length, set, values);
        }

        /// <summary>Returns the events' size, and the attributes that occur. Estimating the
        /// size of text avoids a second pass over it.</summary>
        private static (long Bytes, long Chars, uint Set) Measure(NewEvent[] events)
        {
            long bytes = 0, chars = 0;
            uint set = 0;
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
            return (bytes, chars, set);
        }

        private static uint Bit(uint attribute, bool present) => present ? 1u << (int)attribute : 0;

        private static int WriteTimes(NewEvent[] events, Span<byte> room, Span<uint> lengths)
        {
            int size = 0;
            lengths.Clear();
            for (int i = 0; i < events.Length; i++)
            {
                if (events[i].TimeNs is long ns)
                {
                    BinaryPrimitives.WriteInt64LittleEndian(room.Slice(size), ns);
                    lengths[i] = sizeof(long);
                    size += sizeof(long);
                }
            }
            return size;
        }

        private static int WriteTexts(
            NewEvent[] events, uint attribute, Span<byte> room, Span<uint> lengths)
        {
            string? previous = null;
            int size = 0, length = 0;
            for (int i = 0; i < events.Length; i++)
            {
                string? text = attribute switch
                {
                    Abi.AttributeType => events[i].Type,
                    Abi.AttributeSubject => events[i].Subject,
                    Abi.AttributeEventId => events[i].EventId,
                    _ => events[i].Metadata,
                };
                // Neighbors often share a string, such as their type, which is then encoded once.
                if (ReferenceEquals(text, previous))
                {
                    room.Slice(size - length, length).CopyTo(room.Slice(size));
                }
                else
                {
                    length = Text.Write(text, room.Slice(size), "events", i, Members[attribute]);
                    previous = text;
                }
                lengths[i] = (uint)length;
                size += length;
            }
            return size;
        }
    }
}

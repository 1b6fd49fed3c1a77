using System;
using System.Buffers;
using System.Collections.Generic;
using System.Linq;

namespace Kimberlite.Client
{
    /// <summary>The events of one append: text, bytes, a <see cref="NewEvent"/> with attributes,
    /// or several of them.</summary>
    /// <remarks> Strings, arrays and lists are converted implicitly: <c>AppendAsync(stream,
    /// "{…}")</c>, <c>AppendAsync(stream, bytes)</c>, <c>AppendAsync(stream, new[] { "a", "b"
    /// })</c>. Text is stored as UTF-8. The data is copied by the append, and not used afterwards.
    /// </remarks>
    public readonly struct Events
    {
        /// <summary>Marks a single event of bytes.</summary>
        private static readonly object One = new object();

        /// <summary>A string, a new event, a list of events, or <see cref="One"/>.</summary>
        private readonly object? source;
        private readonly ReadOnlyMemory<byte> one;

        private Events(object? source, ReadOnlyMemory<byte> one = default)
        {
            this.source = source;
            this.one = one;
        }

        /// <summary>One event of text.</summary>
        /// <param name="text">Its text.</param>
        public static implicit operator Events(string text) => new Events(text);

        /// <summary>One event of bytes.</summary>
        /// <param name="data">Its data.</param>
        public static implicit operator Events(byte[] data) =>
            data == null ? default : new Events(One, data);

        /// <summary>One event of bytes.</summary>
        /// <param name="data">Its data.</param>
        public static implicit operator Events(ReadOnlyMemory<byte> data) =>
            new Events(One, data);

        /// <summary>Several events of text.</summary>
        /// <param name="texts">The text of each.</param>
        public static implicit operator Events(string[] texts) => new Events(texts);

        /// <summary>Several events of text.</summary>
        /// <param name="texts">The text of each.</param>
        public static implicit operator Events(List<string> texts) => new Events(texts);

        /// <summary>Several events of bytes.</summary>
        /// <param name="datas">The data of each.</param>
        public static implicit operator Events(byte[][] datas) => new Events(datas);

        /// <summary>Several events of bytes.</summary>
        /// <param name="datas">The data of each.</param>
        public static implicit operator Events(List<byte[]> datas) => new Events(datas);

        /// <summary>Several events of bytes.</summary>
        /// <param name="datas">The data of each.</param>
        public static implicit operator Events(ReadOnlyMemory<byte>[] datas) => new Events(datas);

        /// <summary>One event with attributes.</summary>
        /// <param name="one">The event.</param>
        public static implicit operator Events(NewEvent one) => new Events(one);

        /// <summary>Several events with attributes.</summary>
        /// <param name="events">The events.</param>
        public static implicit operator Events(NewEvent[] events) => new Events(events);

        /// <summary>Several events with attributes.</summary>
        /// <param name="events">The events.</param>
        public static implicit operator Events(List<NewEvent> events) => new Events(events);

        /// <summary>Several events of text, from any sequence.</summary>
        /// <param name="texts">The text of each.</param>
        /// <returns>The events.</returns>
        public static Events Of(IEnumerable<string> texts) => new Events(texts?.ToArray());

        /// <summary>Several events of bytes, from any sequence.</summary>
        /// <param name="datas">The data of each.</param>
        /// <returns>The events.</returns>
        public static Events Of(IEnumerable<byte[]> datas) => new Events(datas?.ToArray());

        /// <summary>Several events of bytes, from any sequence.</summary>
        /// <param name="datas">The data of each.</param>
        /// <returns>The events.</returns>
        public static Events Of(IEnumerable<ReadOnlyMemory<byte>> datas) =>
            new Events(datas?.ToArray());

        /// <summary>Concatenates the events for the library; a large batch goes into the
        /// buffer.</summary>
        internal Packed Pack(SendBuffer? buffer = null)
        {
            if (source == One)
            {
                return Packed.One(one);
            }
            switch (source)
            {
                case null:
                    throw new InvalidArgumentException("events is null");
                case string text:
                    return Packed.One(Text.Utf8(text, "events"));
                case byte[][] datas:
                    return Packed.Of(datas, buffer);
                case List<byte[]> datas:
                    return Packed.Of(datas.ToArray(), buffer);
                case IReadOnlyList<string> texts:
                    return Packed.Of(texts.ToArray(), "events", buffer);
                case NewEvent single:
                    return AttributePacker.Pack(new[] { single }, buffer);
                case IReadOnlyList<NewEvent> events:
                    return AttributePacker.Pack(events.ToArray(), buffer);
                default:
                    return Packed.Of((ReadOnlyMemory<byte>[])source, buffer);
            }
        }

        /// <summary>The events one by one, to pack them together with others.</summary>
        internal NewEvent[] ToNewEvents()
        {
            switch (source)
            {
                case NewEvent single:
                    return new[] { single };
                case IReadOnlyList<NewEvent> several:
                    return several.ToArray();
            }
            using Packed packed = Pack();
            ReadOnlyMemory<byte> rest = packed.Data.ToArray();
            var events = new NewEvent[packed.Count];
            for (int i = 0; i < events.Length; i++)
            {
                int length = (int)packed.Lengths[i];
                events[i] = new NewEvent(rest.Slice(0, length));
                rest = rest.Slice(length);
            }
            return events;
        }
    }

    /// <summary>The concatenated data and attributes of events, and the length of each, in memory
    /// that is reused.</summary>
    internal readonly struct Packed : IDisposable
    {
        private readonly byte[]? rented;
        private readonly uint[] lengths;

        /// <summary>The number of lengths.</summary>
        private readonly int values;

        private Packed(ReadOnlyMemory<byte> data, byte[]? rented, uint[] lengths, int count)
            : this(data, rented, lengths, count, 0, count)
        {
        }

        internal Packed(
            ReadOnlyMemory<byte> data,
            byte[]? rented,
            uint[] lengths,
            int count,
            uint attributes,
            int values)
        {
            Attributes = attributes;
            this.values = values;
            Data = data;
            this.rented = rented;
            this.lengths = lengths;
            Count = count;
        }

        internal ReadOnlyMemory<byte> Data { get; }

        internal int Count { get; }

        /// <summary>The set of the attributes that have a column.</summary>
        internal uint Attributes { get; }

        internal ReadOnlySpan<uint> Lengths => lengths.AsSpan(0, values);

        /// <summary>A single event, which is not copied.</summary>
        internal static Packed One(ReadOnlyMemory<byte> data)
        {
            uint[] lengths = ArrayPool<uint>.Shared.Rent(1);
            lengths[0] = (uint)data.Length;
            return new Packed(data, null, lengths, 1);
        }

        internal static Packed Of(byte[][] events, SendBuffer? buffer)
        {
            uint[] lengths = ArrayPool<uint>.Shared.Rent(events.Length);
            for (int i = 0; i < events.Length; i++)
            {
                if (events[i] == null)
                {
                    throw new InvalidArgumentException($"events[{i}] is null");
                }
                lengths[i] = (uint)events[i].Length;
            }
            var (packed, rented) = Room(lengths.AsSpan(0, events.Length), buffer);
            Span<byte> room = packed.Span;
            foreach (byte[] one in events)
            {
                one.AsSpan().CopyTo(room);
                room = room.Slice(one.Length);
            }
            int size = packed.Length - room.Length;
            return new Packed(packed.Slice(0, size), rented, lengths, events.Length);
        }

        internal static Packed Of(ReadOnlyMemory<byte>[] events, SendBuffer? buffer)
        {
            uint[] lengths = ArrayPool<uint>.Shared.Rent(events.Length);
            for (int i = 0; i < events.Length; i++)
            {
                lengths[i] = (uint)events[i].Length;
            }
            var (packed, rented) = Room(lengths.AsSpan(0, events.Length), buffer);
            Span<byte> room = packed.Span;
            int offset = 0;
            foreach (ReadOnlyMemory<byte> one in events)
            {
                one.Span.CopyTo(room.Slice(offset));
                offset += one.Length;
            }
            return new Packed(packed.Slice(0, offset), rented, lengths, events.Length);
        }

        internal static Packed Of(string[] texts, string name, SendBuffer? buffer = null)
        {
            long chars = 0;
            for (int i = 0; i < texts.Length; i++)
            {
                chars += texts[i]?.Length
                    ?? throw new InvalidArgumentException($"{name}[{i}] is null");
            }
            var (packed, rented) = Room(0, chars, buffer);
            Span<byte> room = packed.Span;
            uint[] lengths = ArrayPool<uint>.Shared.Rent(texts.Length);
            int size = 0;
            for (int i = 0; i < texts.Length; i++)
            {
                lengths[i] = (uint)Text.Write(texts[i], room.Slice(size), name, i, "");
                size += (int)lengths[i];
            }
            return new Packed(packed.Slice(0, size), rented, lengths, texts.Length);
        }

        /// <summary>Returns memory for events of these lengths.</summary>
        private static (Memory<byte>, byte[]?) Room(ReadOnlySpan<uint> lengths, SendBuffer? buffer)
        {
            long size = 0;
            foreach (uint length in lengths)
            {
                size += length;
            }
            return Room(size, 0, buffer);
        }

        /// <summary>Returns memory for bytes and for text that is not yet encoded.</summary>
        internal static (Memory<byte> Memory, byte[]? Rented) Room(
            long bytes, long chars, SendBuffer? buffer)
        {
            long size = bytes + (chars * Text.MaxBytesPerChar);
            // An array cannot hold this much, so this refuses it before the library would.
            if (size > int.MaxValue)
            {
                throw new LimitExceededException(
                    $"events has at least {bytes + chars} bytes; the limit is {Limits.BatchBytes}");
            }
            if (buffer != null && buffer.TryReserve((int)size))
            {
                return (buffer.Memory, null);
            }
            byte[] rented = ArrayPool<byte>.Shared.Rent((int)size);
            return (rented, rented);
        }

        public void Dispose()
        {
            ArrayPool<uint>.Shared.Return(lengths);
            if (rented != null)
            {
                ArrayPool<byte>.Shared.Return(rented);
            }
        }
    }
}

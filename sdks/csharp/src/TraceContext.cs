#if NET8_0_OR_GREATER
using System;
using System.Buffers;
using System.Collections.Generic;
using System.Numerics;
using System.Text;

namespace Kimberlite.Client
{
    /// <summary>Adds a <c>traceparent</c> to the events of a write, and the same one to those of
    /// its retry.</summary>
    internal sealed class TraceContext
    {
        private const int MaxRemembered = 65536;
        private const uint EventIdBit = 1u << (int)Abi.AttributeEventId;
        private const uint MetadataBit = 1u << (int)Abi.AttributeMetadata;

        // All clients share these, because a retry may use a new one. The batch's size is part of
        // the key, because different databases issue the same append keys.
        private static readonly Dictionary<(long, long, int), string?> Remembered = new();
        private static readonly Queue<(long, long, int)> Order = new();

        private string? traceparent;
        private int bytes;

        internal TraceContext(string? traceparent) => this.traceparent = traceparent;

        /// <summary>Keeps the context for the retry of a write whose outcome is unknown.</summary>
        internal void Remember(AppendKey key)
        {
            var id = (key.ProducerId, key.Sequence, bytes);
            lock (Remembered)
            {
                if (Remembered.ContainsKey(id))
                {
                    Remembered[id] = traceparent;
                }
                else if (traceparent != null)
                {
                    Remembered.Add(id, traceparent);
                    Order.Enqueue(id);
                }
                if (Order.Count > MaxRemembered)
                {
                    Remembered.Remove(Order.Dequeue());
                }
            }
        }

        /// <summary>Adds this context; with a key, that of the first attempt.</summary>
        internal Packed Inject(Packed events, AppendKey? key)
        {
            bytes = events.Data.Length;
            if (key is AppendKey own)
            {
                lock (Remembered)
                {
                    Remembered.TryGetValue((own.ProducerId, own.Sequence, bytes), out traceparent);
                }
            }
            return traceparent == null ? events : Rewritten(events);
        }

        /// <summary>The index at which a column's lengths belong, and a copy of them.</summary>
        private static (int First, uint[] Lengths) Column(Packed events, uint bit)
        {
            int first = (1 + BitOperations.PopCount(events.Attributes & (bit - 1))) * events.Count;
            return (events.Attributes & bit) == 0
                ? (first, new uint[events.Count])
                : (first, events.Lengths.Slice(first, events.Count).ToArray());
        }

        private Packed Rewritten(Packed events)
        {
            uint[] ids = Column(events, EventIdBit).Lengths;
            (int first, uint[] sizes) = Column(events, MetadataBit);
            var values = new string[events.Count];
            // Metadata is the last column.
            int start = bytes;
            for (int i = values.Length - 1; i >= 0; i--)
            {
                int length = (int)sizes[i];
                start -= length;
                // In Latin-1, each byte is one character.
                string given = Encoding.Latin1.GetString(events.Data.Span.Slice(start, length));
                // An idempotent repeat of an event with an id must have identical content.
                values[i] = ids[i] == 0 ? Extended(given) : given;
                sizes[i] = (uint)values[i].Length;
            }
            string column = string.Concat(values);
            int size = start + column.Length;
            if (size == bytes || size > Limits.BatchBytes)
            {
                return events;
            }
            byte[] data = ArrayPool<byte>.Shared.Rent(size);
            events.Data.Span[..start].CopyTo(data);
            Encoding.Latin1.GetBytes(column, data.AsSpan(start));
            uint[] lengths = ArrayPool<uint>.Shared.Rent(first + sizes.Length);
            events.Lengths.CopyTo(lengths);
            sizes.CopyTo(lengths, first);
            events.Dispose();
            return new Packed(
                data.AsMemory(0, size), data, lengths, sizes.Length,
                events.Attributes | MetadataBit, first + sizes.Length);
        }

        /// <summary>Inserts the member before the last brace. Invalid JSON stays invalid.</summary>
        private string Extended(string metadata)
        {
            string json = metadata.Length == 0 ? "{}" : metadata;
            int brace = json.LastIndexOf('}');
            // An escaped letter could spell the same name.
            if (brace < 0 || json.Contains("\"traceparent\"")
                || json.Contains(@"\u006") || json.Contains(@"\u007"))
            {
                return metadata;
            }
            string comma = json[..brace].TrimEnd().EndsWith('{') ? "" : ",";
            string result = json.Insert(brace, $"{comma}\"traceparent\":\"{traceparent}\"");
            return result.Length <= Limits.MetadataBytes ? result : metadata;
        }
    }
}
#endif

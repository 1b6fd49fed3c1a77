using System;
using System.Buffers;

namespace Kimberlite.Client
{
    /// <summary>Memory of the library for one append, which sends it without a copy.</summary>
    internal sealed unsafe class SendBuffer : MemoryManager<byte>
    {
        /// <summary>The library would copy a smaller batch anyway.</summary>
        private const int MinBytes = 16 << 10;

        private byte* start;
        private int length;

        /// <summary>The flag that an append needs if its events are in this buffer.</summary>
        internal uint AppendFlag => start == null ? 0 : Abi.AppendFromBuffer;

        /// <summary>Reserves memory, unless a batch of this size is small or invalid.</summary>
        internal bool TryReserve(int bytes)
        {
            if (bytes < MinBytes || bytes > Text.MaxBytesPerChar * Limits.BatchBytes)
            {
                return false;
            }
            byte* reserved = start;
            KmbDetail* detail = null;
            Failure.Check(Native.kmb_buffer_reserve((UIntPtr)bytes, &reserved, &detail), detail);
            start = reserved;
            length = bytes;
            return true;
        }

        public override Span<byte> GetSpan() => new Span<byte>(start, length);

        public override MemoryHandle Pin(int elementIndex = 0) =>
            new MemoryHandle(start + elementIndex);

        public override void Unpin()
        {
        }

        protected override void Dispose(bool disposing)
        {
            byte* reserved = start;
            start = null;
            length = 0;
            if (reserved != null)
            {
                Native.kmb_buffer_reserve(UIntPtr.Zero, &reserved, null);
            }
        }
    }
}

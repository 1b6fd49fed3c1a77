using System;
using System.Buffers;
using System.Collections.Generic;

namespace Kimberlite.Client
{
    /// <summary>A part of a page, with the places of its events.</summary>
    internal abstract class PagePart
    {
        protected PagePart(long pageOffset, int firstIndex, Origins? origins)
        {
            FirstOffset = pageOffset + firstIndex;
            FirstIndex = firstIndex;
            Origins = origins;
        }

        internal long FirstOffset { get; set; }

        /// <summary>The index of its first event in the library's page.</summary>
        internal int FirstIndex { get; }

        /// <summary>Null for a read or subscription without a filter.</summary>
        internal Origins? Origins { get; }

        internal long Offset(int index) =>
            Origins == null ? FirstOffset + index : Origins.Offset(index);

        internal virtual Source? Source(int index) => Origins?.Source(index);

        internal virtual long? Position(int index) => Origins?.Position(index);

        internal abstract long TimestampNs(int index);

        internal abstract ReadOnlyMemory<byte> Data(int index);

        internal abstract ReadOnlySpan<byte> Span(int index);

        /// <summary>Returns an attribute's value; empty if the event lacks it.</summary>
        internal abstract ReadOnlySpan<byte> Value(uint attribute, int index);
    }

    /// <summary>Events that were copied into arrays of .NET.</summary>
    /// <remarks>A page is split so that no array is on the large object heap, which .NET only
    /// collects together with the whole heap. The exception is a single event that is
    /// larger.</remarks>
    internal sealed unsafe class CopiedPart : PagePart
    {
        /// <summary>Less than 85,000 bytes, the size at which an object is a large one.</summary>
        private const int MostBytes = 80_000;
        private const int MostEvents = MostBytes / sizeof(long);

        private readonly byte[] data;
        private readonly int[] ends;
        private readonly long[] timestamps;
        private readonly CopiedAttributes? attributes;

        private CopiedPart(
            KmbPage* page,
            in AttributeColumns columns,
            in OriginColumns origins,
            int from,
            int count)
            : base((long)page->FirstOffset, from, origins.Copy(from, count))
        {
            uint start = page->Ends[from] - page->Lens[from];
            uint size = page->Ends[from + count - 1] - start;
            data = new ReadOnlySpan<byte>(page->Data + start, (int)size).ToArray();
            ends = new int[count];
            for (int i = 0; i < count; i++)
            {
                ends[i] = (int)(page->Ends[from + i] - start);
            }
            timestamps = new ReadOnlySpan<long>(page->Timestamps + from, count).ToArray();
            attributes = columns.Count == 0 ? null : new CopiedAttributes(columns, from, count);
        }

        internal static PagePart[] All(KmbPage* page)
        {
            int count = (int)page->Count;
            if (count == 0)
            {
                return Array.Empty<PagePart>();
            }
            var columns = new AttributeColumns(page);
            var origins = new OriginColumns(page);
            int most = columns.Count == 0
                ? MostEvents
                : Math.Min(MostEvents, MostBytes / sizeof(int) / columns.Count);
            if (count <= most
                && (ulong)page->DataLen <= MostBytes
                && columns.Bytes(0, count) <= MostBytes)
            {
                return new PagePart[] { new CopiedPart(page, columns, origins, 0, count) };
            }
            var all = new List<PagePart>();
            for (int from = 0; from < count;)
            {
                int fits = Fitting(page, columns, from, Math.Min(count - from, most));
                all.Add(new CopiedPart(page, columns, origins, from, fits));
                from += fits;
            }
            return all.ToArray();
        }

        /// <summary>Returns how many of the next events fit into the arrays, but at least
        /// one.</summary>
        private static int Fitting(KmbPage* page, in AttributeColumns columns, int from, int most)
        {
            long limit = (long)page->Ends[from] - page->Lens[from] + MostBytes;
            int low = 1;
            while (low < most)
            {
                int middle = (low + most + 1) / 2;
                if (page->Ends[from + middle - 1] <= limit
                    && columns.Bytes(from, middle) <= MostBytes)
                {
                    low = middle;
                }
                else
                {
                    most = middle - 1;
                }
            }
            return low;
        }

        private int Start(int index) => index == 0 ? 0 : ends[index - 1];

        internal override long TimestampNs(int index) => timestamps[index];

        internal override ReadOnlyMemory<byte> Data(int index) =>
            data.AsMemory(Start(index), ends[index] - Start(index));

        internal override ReadOnlySpan<byte> Span(int index) =>
            data.AsSpan(Start(index), ends[index] - Start(index));

        internal override ReadOnlySpan<byte> Value(uint attribute, int index) =>
            attributes == null ? default : attributes.Value(attribute, index);
    }

    /// <summary>Events in the library's memory, lent to a function until it returns.</summary>
    internal sealed unsafe class LentPart : PagePart
    {
        private readonly LentPage owner;
        private readonly Loan loan;
        private readonly KmbPage* page;
        private readonly AttributeColumns columns;

        internal LentPart(LentPage owner, KmbPage* page)
            : base((long)page->FirstOffset, 0, new OriginColumns(page).Copy(0, (int)page->Count))
        {
            this.owner = owner;
            this.page = page;
            columns = new AttributeColumns(page);
            loan = new Loan(page->Data, (int)page->DataLen);
        }

        internal void End() => loan.End();

        internal RetainedPage Retain()
        {
            loan.Check();
            owner.Acquire();
            return new RetainedPage(owner);
        }

        internal override long TimestampNs(int index)
        {
            loan.Check();
            return (long)page->Timestamps[index];
        }

        internal override ReadOnlyMemory<byte> Data(int index)
        {
            loan.Check();
            uint length = page->Lens[index];
            return loan.Memory.Slice((int)(page->Ends[index] - length), (int)length);
        }

        internal override ReadOnlySpan<byte> Span(int index)
        {
            loan.Check();
            uint length = page->Lens[index];
            return new ReadOnlySpan<byte>(page->Data + (page->Ends[index] - length), (int)length);
        }

        internal override ReadOnlySpan<byte> Value(uint attribute, int index)
        {
            loan.Check();
            int column = AttributeColumns.Column(columns.Set, attribute);
            return column < 0 ? default : columns.Values(column, index, 1);
        }
    }

    /// <summary>Memory of the library that one thread may use for a limited time.</summary>
    /// <remarks>A span cannot leave the stack of the function that has it. So if spans are only
    /// created on one thread, and none after the function has returned, freed memory is never
    /// accessed.</remarks>
    internal sealed unsafe class Loan : MemoryManager<byte>
    {
        private readonly int thread = Environment.CurrentManagedThreadId;
        private readonly byte* data;
        private readonly int length;
        private bool ended;

        internal Loan(byte* data, int length)
        {
            this.data = data;
            this.length = length;
        }

        internal void End() => ended = true;

        internal void Check()
        {
            if (ended || thread != Environment.CurrentManagedThreadId)
            {
                throw new InvalidOperationException(
                    "a borrowed page is only valid on the thread of the function that received it, "
                    + "and until that returns; copy what you keep");
            }
        }

        public override Span<byte> GetSpan()
        {
            Check();
            return new Span<byte>(data, length);
        }

        /// <summary>Refused, because a pinned address could be used after the loan has
        /// ended.</summary>
        public override MemoryHandle Pin(int elementIndex = 0) =>
            throw new NotSupportedException(
                "a borrowed page cannot be pinned; copy what you pass on");

        public override void Unpin()
        {
        }

        protected override void Dispose(bool disposing)
        {
        }
    }
}

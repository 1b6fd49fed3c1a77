using System;

namespace Kimberlite.Client
{
    /// <summary>Finds values in the library's columns of attributes: one for each bit of a set, in
    /// the order of the bits, with a value for every event. An absent value is empty.</summary>
    internal readonly unsafe struct AttributeColumns
    {
        private readonly byte* data;
        private readonly uint* ends;
        private readonly int events;

        /// <summary>The columns of a page, valid as long as the page.</summary>
        internal AttributeColumns(KmbPage* page)
        {
            KmbAttributes found;
            KmbDetail* detail = null;
            Failure.Check(Native.kmb_page_attributes(page, &found, &detail), detail);
            Set = found.Attributes;
            Count = (int)found.Columns;
            data = found.Data;
            ends = found.Ends;
            events = (int)page->Count;
        }

        internal uint Set { get; }

        /// <summary>The number of columns.</summary>
        internal int Count { get; }

        /// <summary>Returns the column of an attribute; -1 if the set lacks it.</summary>
        internal static int Column(uint set, uint attribute)
        {
            uint bit = 1u << (int)attribute;
            if ((set & bit) == 0)
            {
                return -1;
            }
            int column = 0;
            for (uint before = set & (bit - 1); before != 0; before &= before - 1)
            {
                column++;
            }
            return column;
        }

        /// <summary>Returns the concatenated values of at least one event in a column.</summary>
        internal ReadOnlySpan<byte> Values(int column, int from, int count)
        {
            int at = (column * events) + from;
            uint start = at == 0 ? 0 : ends[at - 1];
            return new ReadOnlySpan<byte>(data + start, (int)(ends[at + count - 1] - start));
        }

        /// <summary>Returns the length of all values of at least one event.</summary>
        internal int Bytes(int from, int count)
        {
            int bytes = 0;
            for (int column = 0; column < Count; column++)
            {
                bytes += Values(column, from, count).Length;
            }
            return bytes;
        }
    }

    /// <summary>The attributes of some events of a page, copied into arrays of .NET.</summary>
    internal sealed class CopiedAttributes
    {
        private readonly uint set;
        private readonly int events;
        private readonly byte[] data;
        private readonly int[] ends;

        internal CopiedAttributes(in AttributeColumns columns, int from, int count)
        {
            set = columns.Set;
            events = count;
            data = new byte[columns.Bytes(from, count)];
            ends = new int[columns.Count * count];
            int end = 0;
            for (int column = 0; column < columns.Count; column++)
            {
                columns.Values(column, from, count).CopyTo(data.AsSpan(end));
                for (int i = 0; i < count; i++)
                {
                    end += columns.Values(column, from + i, 1).Length;
                    ends[(column * count) + i] = end;
                }
            }
        }

        internal ReadOnlySpan<byte> Value(uint attribute, int index)
        {
            int column = AttributeColumns.Column(set, attribute);
            if (column < 0)
            {
                return default;
            }
            int at = (column * events) + index;
            int start = at == 0 ? 0 : ends[at - 1];
            return data.AsSpan(start, ends[at] - start);
        }
    }
}

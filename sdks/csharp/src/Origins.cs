using System;

namespace Kimberlite.Client
{
    /// <summary>A stream and a writer, which many events share.</summary>
    internal sealed record Source
    {
        private const int Texts = 4;

        internal Source()
        {
        }

        internal unsafe Source(in KmbOrigins origins, int number)
        {
            StreamId = new StreamId((long)origins.StreamIds[number]);
            Stream = TextOf(origins, number * Texts);
            WrittenBy = TextOf(origins, (number * Texts) + 1);
            ActingFor = TextOf(origins, (number * Texts) + 2);
            Purpose = TextOf(origins, (number * Texts) + 3);
        }

        internal StreamId? StreamId { get; init; }

        internal string? Stream { get; init; }

        internal string? WrittenBy { get; init; }

        internal string? ActingFor { get; init; }

        internal string? Purpose { get; init; }

        private static unsafe string? TextOf(in KmbOrigins origins, int at)
        {
            uint start = at == 0 ? 0 : origins.TextEnds[at - 1];
            uint length = origins.TextEnds[at] - start;
            return length == 0 ? null : Text.Of(origins.Text + start, (UIntPtr)length);
        }
    }

    /// <summary>The library's columns that say where the events of a page are and who wrote them,
    /// valid as long as the page. Only filters and followers give them.</summary>
    internal readonly unsafe struct OriginColumns
    {
        private readonly KmbOrigins columns;
        private readonly Source[] sources;

        internal OriginColumns(KmbPage* page)
        {
            KmbOrigins found;
            KmbDetail* detail = null;
            Failure.Check(Native.kmb_page_origins(page, &found, &detail), detail);
            columns = found;
            int count = (int)found.SourceCount;
            sources = count == 0 ? Array.Empty<Source>() : new Source[count];
            for (int i = 0; i < count; i++)
            {
                sources[i] = new Source(found, i);
            }
        }

        /// <summary>Copies those of some events; null if the page has none.</summary>
        internal Origins? Copy(int from, int count) =>
            columns.Count == UIntPtr.Zero ? null : new Origins(columns, sources, from, count);
    }

    /// <summary>The origins of some events of a page, copied into arrays of .NET.</summary>
    internal sealed class Origins
    {
        private readonly long[] offsets;
        private readonly long[] positions;
        private readonly int[] sourceNumbers;
        private readonly Source[] sources;

        internal unsafe Origins(in KmbOrigins columns, Source[] sources, int from, int count)
        {
            offsets = new ReadOnlySpan<long>(columns.Offsets + from, count).ToArray();
            positions = new ReadOnlySpan<long>(columns.Positions + from, count).ToArray();
            sourceNumbers = new ReadOnlySpan<int>(columns.Sources + from, count).ToArray();
            this.sources = sources;
        }

        internal long Offset(int index) => offsets[index];

        internal long Position(int index) => positions[index];

        internal Source Source(int index) => sources[sourceNumbers[index]];
    }
}

using System;
using System.Linq;

namespace Kimberlite.Client
{
    /// <summary>Has the library convert CloudEvents in JSON to events, and back.</summary>
    internal static unsafe class CloudEvents
    {
        internal static NewEvent[] Parse(string json)
        {
            byte[] text = Text.Utf8(json, nameof(json));
            LibraryLoader.Load();
            KmbPage* page = null;
            KmbDetail* detail = null;
            fixed (byte* start = text)
            {
                uint error =
                    Native.kmb_from_cloud_events(start, (UIntPtr)text.Length, &page, &detail);
                Failure.Check(error, detail);
            }
            return Take(page).Select(one => one.ToNewEvent()).ToArray();
        }

        internal static string Format(Event one, string source)
        {
            byte[] uri = Text.Utf8(source, nameof(source));
            using Packed packed = AttributePacker.Pack(new[] { one.ToNewEvent() });
            KmbPage* page = null;
            KmbDetail* detail = null;
            fixed (byte* data = packed.Data.Span, start = uri)
            fixed (uint* lengths = packed.Lengths)
            {
                uint error = Native.kmb_to_cloud_events_at(
                    data, (UIntPtr)packed.Data.Length, lengths, (UIntPtr)packed.Count,
                    packed.Attributes, (ulong)one.Offset, (ulong)one.TimestampNs,
                    start, (UIntPtr)uri.Length, &page, &detail);
                Failure.Check(error, detail);
            }
            return Take(page)[0].Text;
        }

        /// <summary>Copies a page of the library, and frees it.</summary>
        private static Page Take(KmbPage* page)
        {
            try
            {
                return Page.Copy(page);
            }
            finally
            {
                Native.kmb_page_free(page);
            }
        }
    }
}

using System;
using System.Diagnostics.CodeAnalysis;

namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="KimberliteClient.ReadWithAsync"/> and of the event and
    /// page iterators.</summary>
    public sealed partial class ReadOptions
    {
        private EventFilter? selection;

        internal unsafe delegate uint Borrower(KmbReadOptions* options);

        /// <summary>The offset of the first event. It must be 0 when reading backwards.</summary>
        public long FromOffset { get; set; }

        /// <summary>The maximum number of events per page. Default: 1,000, or 10,000 for
        /// iterators.</summary>
        public long? MaxEvents { get; set; }

        /// <summary>The approximate size limit of a page, which holds at least one event; 0 means
        /// 16 MiB.</summary>
        public long MaxBytes { get; set; }

        /// <summary>Selects events by type and subject; by default all. It cannot be set to
        /// null.</summary>
        [DisallowNull]
        public EventFilter? Filter
        {
            get => selection;
            set => selection = EventFilter.Required(value);
        }

        /// <summary>Omits the events that were committed after this time. It is another view of
        /// <see cref="AsOfTimeNs"/>.</summary>
        public DateTimeOffset? AsOfTime
        {
            get => Times.OfSigned(AsOfTimeNs);
            set => AsOfTimeNs = value is DateTimeOffset time ? Times.LastNs(time) : (long?)null;
        }

        /// <summary>Iterators start later, and must not see changes made in the meantime.</summary>
        internal static ReadOptions Snapshot(ReadOptions? options) =>
            (ReadOptions?)options?.MemberwiseClone() ?? new ReadOptions();

        /// <summary>Calls a function of the library with options that are valid until it
        /// returns.</summary>
        internal unsafe uint Lend(StreamArgument stream, ulong defaultEvents, Borrower borrower) =>
            EventFilter.Lend(Filter, filter =>
            {
                var options = new KmbReadOptions
                {
                    Size = (uint)sizeof(KmbReadOptions),
                    FromOffset = Times.Count(FromOffset, "fromOffset"),
                    MaxEvents = Times.Count(MaxEvents ?? (long)defaultEvents, "maxEvents"),
                    MaxBytes = Times.Count(MaxBytes, "maxBytes"),
                    Filter = filter,
                };
                Pack(ref options);
                fixed (byte* name = stream.Name(out options.StreamNameLen))
                {
                    options.StreamName = name;
                    return borrower(&options);
                }
            });
    }
}

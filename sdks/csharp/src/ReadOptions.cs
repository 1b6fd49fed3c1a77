using System;

namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="KimberliteClient.ReadWithAsync"/> and of the event and
    /// page iterators.</summary>
    public sealed class ReadOptions
    {
        internal unsafe delegate uint Borrower(KmbReadOptions* options);

        /// <summary>The offset of the first event. It must be 0 when reading backwards.</summary>
        public long FromOffset { get; set; }

        /// <summary>The maximum number of events per page. Default: 1,000, or 10,000 for
        /// iterators.</summary>
        public long? MaxEvents { get; set; }

        /// <summary>The approximate size limit of a page, which holds at least one event; 0 means
        /// 16 MiB.</summary>
        public long MaxBytes { get; set; }

        /// <summary>Selects events by type and subject; null selects all.</summary>
        public EventFilter? Filter { get; set; }

        /// <summary>Returns the newest events first. Each has an origin.</summary>
        public bool Backwards { get; set; }

        /// <summary>The exclusive offset at which a backwards read begins; null means the
        /// end.</summary>
        public long? BeforeOffset { get; set; }

        /// <summary>Skips expired events instead of throwing
        /// <see cref="RemovedException"/>.</summary>
        public bool SkipExpired { get; set; }

        /// <summary>Iterators start later, and must not see changes made in the meantime.</summary>
        internal static ReadOptions Snapshot(ReadOptions? options) =>
            (ReadOptions?)options?.MemberwiseClone() ?? new ReadOptions();

        /// <summary>Calls a function of the library with options that are valid until it
        /// returns.</summary>
        internal unsafe uint Lend(ulong defaultEvents, Borrower borrower) =>
            EventFilter.Lend(Filter, filter =>
            {
                var options = new KmbReadOptions
                {
                    Size = (uint)sizeof(KmbReadOptions),
                    Flags = (Backwards ? Abi.ReadBackwards : 0)
                        | (SkipExpired ? Abi.ReadSkipExpired : 0)
                        | (BeforeOffset.HasValue ? Abi.ReadBeforeOffset : 0),
                    FromOffset = Times.Count(FromOffset, "fromOffset"),
                    BeforeOffset = Times.Count(BeforeOffset ?? 0, "beforeOffset"),
                    MaxEvents = Times.Count(MaxEvents ?? (long)defaultEvents, "maxEvents"),
                    MaxBytes = Times.Count(MaxBytes, "maxBytes"),
                    Filter = filter,
                };
                return borrower(&options);
            });
    }
}

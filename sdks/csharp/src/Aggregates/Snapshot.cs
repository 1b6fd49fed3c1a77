namespace Kimberlite.Client
{
    /// <summary>The state of an aggregate, and the part of the history that it reflects. It can be
    /// saved as JSON.</summary>
    /// <typeparam name="TState">The state's type.</typeparam>
    public sealed class Snapshot<TState>
    {
        /// <summary>The result of applying the events.</summary>
        public TState State { get; set; } = default!;

        /// <summary>The aggregate's stream; 0 if it was selected by name.</summary>
        public StreamId Stream { get; set; }

        /// <summary>That name; otherwise null.</summary>
        public string? StreamName { get; set; }

        /// <summary>The aggregate's subject; null for a whole stream.</summary>
        public string? Subject { get; set; }

        /// <summary>Where the next read continues.</summary>
        public long ResumeOffset { get; set; }

        /// <summary>The position up to which the state reflects removals.</summary>
        public long Position { get; set; }

        /// <summary>The number of events so far, including ignored ones.</summary>
        public long EventCount { get; set; }

        /// <summary>The offset of the last event; 0 if there is none.</summary>
        public long LastOffset { get; set; }

        /// <summary>The commit time of the last event; 0 if there is none.</summary>
        public long LastTimestampNs { get; set; }

        /// <summary>The result of <see cref="GetVersion"/>. A snapshot with 0 is loaded
        /// again.</summary>
        public long HistoryVersion { get; set; }

        /// <summary>False if removed events were skipped. Such a snapshot requires an aggregate
        /// that skips them.</summary>
        public bool Whole { get; set; }

        /// <summary>Identifies the state for <see cref="CommandOptions.ExpectedVersion"/>. It
        /// changes with every event and every removal.</summary>
        /// <returns>An opaque number; 0 without any events.</returns>
        public long GetVersion() => HistoryVersion;
    }
}

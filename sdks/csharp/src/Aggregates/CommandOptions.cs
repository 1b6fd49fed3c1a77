namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="Aggregate{TState, TEvent}.ExecuteWithAsync"/>.</summary>
    public sealed class CommandOptions
    {
        /// <summary>Makes the command safe to repeat: if the stream or subject has events of a
        /// command with this id, nothing is decided or appended. It must not be empty.</summary>
        public string? RequestId { get; set; }

        /// <summary>The text of a JSON object, which each event receives as its metadata.</summary>
        public string? Metadata { get; set; }

        /// <summary>Makes a command on one aggregate throw <see cref="OffsetMismatchException"/>
        /// unless the state still has this <see cref="Snapshot{TState}.GetVersion"/>.</summary>
        public long? ExpectedVersion { get; set; }
    }
}

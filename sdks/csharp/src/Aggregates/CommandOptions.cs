namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="Aggregate{TState, TEvent}.ExecuteWithAsync"/>.</summary>
    public sealed class CommandOptions
    {
        /// <summary>Makes the command safe to repeat: if the stream or subject has events of a
        /// command with this id, nothing is appended. It must not be empty.</summary>
        public string? RequestId { get; set; }

        /// <summary>The contents of the request, such as its HTTP body. A command with the same
        /// <see cref="RequestId"/> and another fingerprint throws
        /// <see cref="EventIdConflictException"/>.</summary>
        public byte[]? Fingerprint { get; set; }

        /// <summary>The text of a JSON object, which each event receives as its metadata.</summary>
        public string? Metadata { get; set; }

        /// <summary>Makes a command on one aggregate throw <see cref="OffsetMismatchException"/>
        /// unless the state still has this <see cref="Snapshot{TState}.GetVersion"/>. For several
        /// aggregates, see <see cref="AggregatePart{TState, TEvent}.ExpectedVersion"/>.</summary>
        public long? ExpectedVersion { get; set; }
    }
}

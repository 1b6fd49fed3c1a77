namespace Kimberlite.Client
{
    /// <summary>The result of <see cref="AggregatePart.ExecuteAllAsync"/>.</summary>
    public sealed class ExecutedAll
    {
        /// <summary>The position of the command's events, even after a repeat, for
        /// <see cref="KimberliteClient.WaitForReaderAsync"/>. Without events, it is the position of
        /// the command's read.</summary>
        public long CommitPosition { get; init; }

        /// <summary>Whether an earlier command had the request id.</summary>
        public bool Repeated { get; init; }
    }
}

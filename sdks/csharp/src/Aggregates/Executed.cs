namespace Kimberlite.Client
{
    /// <summary>The result of <see cref="Aggregate{TState, TEvent}.ExecuteWithAsync"/>.</summary>
    /// <typeparam name="TState">The state's type.</typeparam>
    public sealed class Executed<TState>
    {
        /// <summary>The state after the command; after a repeat, the current state.</summary>
        public Snapshot<TState> Snapshot { get; init; } = null!;

        /// <summary>The position of the command's events, even after a repeat, for
        /// <see cref="KimberliteClient.WaitForReaderAsync"/>. Without events, it is the position of
        /// the command's read.</summary>
        public long CommitPosition { get; init; }

        /// <summary>Whether an earlier command had the request id.</summary>
        public bool Repeated { get; init; }
    }
}

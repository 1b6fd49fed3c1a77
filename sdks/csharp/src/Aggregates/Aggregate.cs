using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>Builds a state from events, and runs commands against it. It holds no state, so
    /// one instance serves all streams and threads.</summary>
    /// <typeparam name="TState">The state's type.</typeparam>
    /// <typeparam name="TEvent">The events' common type.</typeparam>
    public sealed class Aggregate<TState, TEvent>
        where TEvent : class
    {
        /// <summary>Creates an aggregate.</summary>
        /// <param name="codec">Converts the events.</param>
        /// <param name="initial">Creates the state before the first event.</param>
        /// <param name="evolve">Applies an event. It may modify the state that it receives. If it
        /// throws for a new event, the command appends nothing.</param>
        /// <param name="copy">Copies a state, and is required to start from a snapshot. It can
        /// return an immutable state itself. Without it, a command loads the state again after a
        /// conflict, instead of reading only the new events.</param>
        /// <param name="maxAttempts">Limits how often a command decides.</param>
        /// <param name="skipRemoved">Skips erased and expired events instead of throwing
        /// <see cref="RemovedException"/>.</param>
        public Aggregate(
            EventCodec<TEvent> codec,
            Func<TState> initial,
            Func<TState, TEvent, TState> evolve,
            Func<TState, TState>? copy = null,
            int maxAttempts = (int)Abi.AggregateMaxAttempts,
            bool skipRemoved = false)
        {
            Codec = codec ?? throw new InvalidArgumentException("codec is null");
            Initial = initial ?? throw new InvalidArgumentException("initial is null");
            Evolve = evolve ?? throw new InvalidArgumentException("evolve is null");
            Copy = copy;
            MaxAttempts = maxAttempts > 0
                ? maxAttempts
                : throw new InvalidArgumentException("maxAttempts must be at least 1");
            SkipRemoved = skipRemoved;
        }

        /// <summary>Lets a missing stream name load as the initial state. The first append then
        /// creates the stream with this class.</summary>
        public DataClass? CreateStream { get; set; }

        /// <summary>Loads from the newest event of this type. Applying such an event to the initial
        /// state must give the whole state.</summary>
        public string? SummaryType { get; set; }

        /// <summary>The types that the codec's upcasters convert to <see cref="SummaryType"/>. A
        /// load then also starts at them.</summary>
        public IReadOnlyList<string> OldSummaryTypes { get; set; } = Array.Empty<string>();

        internal EventCodec<TEvent> Codec { get; }

        internal Func<TState> Initial { get; }

        internal Func<TState, TEvent, TState> Evolve { get; }

        internal Func<TState, TState>? Copy { get; }

        internal int MaxAttempts { get; }

        internal bool SkipRemoved { get; }

        /// <summary>Selects a stream or subject for
        /// <see cref="AggregatePart.ExecuteAllAsync"/>.</summary>
        /// <param name="id">The stream or subject.</param>
        /// <param name="saved">As for <see cref="LoadAsync"/>.</param>
        /// <returns>A part for one command.</returns>
        public AggregatePart<TState, TEvent> Part(AggregateId id, Snapshot<TState>? saved = null) =>
            new(this, id, saved);

        /// <summary>Selects a stream or subject that <see cref="AggregatePart.ExecuteAllAsync"/>
        /// appends to without loading it, such as a fee account. It never conflicts, and cannot get
        /// a summary. It also gets the events if it was closed or erased.</summary>
        /// <param name="id">The stream or subject.</param>
        /// <returns>A part for one command.</returns>
        public AppendOnlyPart<TEvent> AppendOnly(AggregateId id) => new(Codec, id, Settings());

        /// <summary>Loads the state without the events after a position.</summary>
        /// <param name="client">The client.</param>
        /// <param name="id">The stream or subject.</param>
        /// <param name="position">The position; 0 gives the initial state.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The state.</returns>
        public async Task<Snapshot<TState>> LoadAsOfAsync(
            KimberliteClient client,
            AggregateId id,
            long position,
            CancellationToken cancellationToken = default)
        {
            ulong asOf = Times.Count(position, nameof(position));
            return await LoadWithAsync(
                client, id, null, Abi.CommandAsOfPosition, asOf, cancellationToken)
                .ConfigureAwait(false);
        }

        /// <summary>Loads the state without the events that were committed after a time.</summary>
        /// <param name="client">The client.</param>
        /// <param name="id">The stream or subject.</param>
        /// <param name="time">The time; one before the first event gives the initial state.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The state.</returns>
        public Task<Snapshot<TState>> LoadAsOfTimeAsync(
            KimberliteClient client,
            AggregateId id,
            DateTimeOffset time,
            CancellationToken cancellationToken = default) =>
            LoadWithAsync(
                client, id, null, Abi.CommandAsOfTime, (ulong)Times.LastNs(time),
                cancellationToken);

        /// <summary>Loads the current state.</summary>
        /// <param name="client">The client.</param>
        /// <param name="id">The stream or subject.</param>
        /// <param name="saved">An earlier result to start from. It is discarded if a removal or a
        /// restore may have affected it.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The state.</returns>
        public Task<Snapshot<TState>> LoadAsync(
            KimberliteClient client,
            AggregateId id,
            Snapshot<TState>? saved = null,
            CancellationToken cancellationToken = default) =>
            LoadWithAsync(client, id, saved, 0, 0, cancellationToken);

        /// <summary>Appends the events that a function returns for the current state. If the state
        /// was stale, it decides again, even after an exception.</summary>
        /// <remarks>No other error is retried. After a timeout or cancellation, the events may have
        /// committed.</remarks>
        /// <param name="client">The client.</param>
        /// <param name="id">The stream or subject.</param>
        /// <param name="decide">Returns the events. It must not modify the state or have side
        /// effects.</param>
        /// <param name="saved">As for <see cref="LoadAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The state after those events.</returns>
        /// <exception cref="OffsetMismatchException">The last attempt conflicted.</exception>
        public async Task<Snapshot<TState>> ExecuteAsync(
            KimberliteClient client,
            AggregateId id,
            Func<TState, IEnumerable<TEvent>> decide,
            Snapshot<TState>? saved = null,
            CancellationToken cancellationToken = default) =>
            (await ExecuteWithAsync(client, id, decide, null, saved, cancellationToken)
                .ConfigureAwait(false)).Snapshot;

        /// <summary><see cref="ExecuteAsync"/> with options. It also returns the commit
        /// position.</summary>
        /// <param name="client">The client.</param>
        /// <param name="id">The stream or subject.</param>
        /// <param name="decide">As for <see cref="ExecuteAsync"/>.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="saved">As for <see cref="LoadAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The state, the commit position, and whether the command was a repeat.</returns>
        /// <exception cref="OffsetMismatchException">The last attempt conflicted.</exception>
        public async Task<Executed<TState>> ExecuteWithAsync(
            KimberliteClient client,
            AggregateId id,
            Func<TState, IEnumerable<TEvent>> decide,
            CommandOptions? options = null,
            Snapshot<TState>? saved = null,
            CancellationToken cancellationToken = default)
        {
            AggregatePart<TState, TEvent> part = Part(id, saved);
            if (options?.ExpectedVersion is long version)
            {
                _ = part.ExpectedVersion(version);
            }
            void Emit() => part.EmitAll(decide?.Invoke(part.State)
                ?? throw new InvalidArgumentException("decide is null, or returned null"));
            ExecutedAll done = await new Command(client, new AggregatePart[] { part }, options)
                .RunAsync(Emit, cancellationToken).ConfigureAwait(false);
            return new Executed<TState>
            {
                Snapshot = part.GetSnapshot(),
                CommitPosition = done.CommitPosition,
                Repeated = done.Repeated,
            };
        }

        /// <summary>Validates the settings, and returns them as a part passes them on.</summary>
        internal PartSettings Settings()
        {
            // A load would start at a summary that the codec skips, and so lose the earlier events.
            if (SummaryType != null && !Codec.IsRegistered(SummaryType))
            {
                throw new InvalidArgumentException($"SummaryType {SummaryType} is not registered");
            }
            string summaryTypes = SummaryType == null ? "" : SummaryType + "\0";
            foreach (string old in OldSummaryTypes ?? Array.Empty<string>())
            {
                if (SummaryType == null || !Codec.HasUpcaster(old))
                {
                    throw new InvalidArgumentException(
                        $"the old summary type {old} requires an upcaster and a SummaryType");
                }
                summaryTypes += old + "\0";
            }
            return new PartSettings(summaryTypes, CreateStream, MaxAttempts, SkipRemoved);
        }

        private async Task<Snapshot<TState>> LoadWithAsync(
            KimberliteClient client,
            AggregateId id,
            Snapshot<TState>? saved,
            uint asOfFlag,
            ulong asOf,
            CancellationToken cancellationToken)
        {
            AggregatePart<TState, TEvent> part = Part(id, saved);
            await new Command(client, new AggregatePart[] { part }, null)
                .LoadAsync(asOfFlag, asOf, cancellationToken).ConfigureAwait(false);
            return part.GetSnapshot();
        }
    }
}

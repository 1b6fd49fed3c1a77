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

        /// <summary>Loads the state without the events after a position.</summary>
        /// <param name="client">The client.</param>
        /// <param name="id">The stream or subject.</param>
        /// <param name="position">At least 1.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The state.</returns>
        public async Task<Snapshot<TState>> LoadAsOfAsync(
            KimberliteClient client,
            AggregateId id,
            long position,
            CancellationToken cancellationToken = default)
        {
            if (position < 1)
            {
                throw new InvalidArgumentException("position must be at least 1");
            }
            AggregatePart<TState, TEvent> part = Part(id);
            part.Start(client, null);
            await part.LoadAsync(position, cancellationToken).ConfigureAwait(false);
            return part.Result().Snapshot;
        }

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
            ExecuteAsync(client, id, _ => Array.Empty<TEvent>(), saved, cancellationToken);

        /// <summary>Loads the state, and appends the events that a function returns for it. After a
        /// conflict, it reads the new events and decides again.</summary>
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
            part.Start(client, options);
            do
            {
                await part.LoadAsync(0, cancellationToken).ConfigureAwait(false);
                if (part.Has(Abi.AggregateRepeated))
                {
                    break;
                }
                part.EmitAll(decide?.Invoke(part.State)
                    ?? throw new InvalidArgumentException("decide is null, or returned null"));
            }
            while (part.ApplyDecision()
                && !await part.AppendAsync(cancellationToken).ConfigureAwait(false));
            return part.Result();
        }
    }
}

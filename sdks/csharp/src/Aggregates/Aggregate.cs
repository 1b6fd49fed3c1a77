using System;
using System.Collections.Generic;
using System.Linq;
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
        private readonly EventCodec<TEvent> codec;
        private readonly Func<TState> initial;
        private readonly Func<TState, TEvent, TState> evolve;
        private readonly Func<TState, TState>? copy;
        private readonly int maxAttempts;
        private readonly bool skipRemoved;

        /// <summary>Creates an aggregate.</summary>
        /// <param name="codec">Converts the events.</param>
        /// <param name="initial">Creates the state before the first event.</param>
        /// <param name="evolve">Applies an event. It may modify the state that it receives, and
        /// should not throw.</param>
        /// <param name="copy">Copies the state of a snapshot, and is required to start from one. It
        /// can return an immutable state itself.</param>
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
            this.codec = codec ?? throw new InvalidArgumentException("codec is null");
            this.initial = initial ?? throw new InvalidArgumentException("initial is null");
            this.evolve = evolve ?? throw new InvalidArgumentException("evolve is null");
            this.copy = copy;
            this.maxAttempts = maxAttempts > 0
                ? maxAttempts
                : throw new InvalidArgumentException("maxAttempts must be at least 1");
            this.skipRemoved = skipRemoved;
        }

        /// <summary>Lets a missing stream name load as the initial state. The first append then
        /// creates the stream with this class.</summary>
        public DataClass? CreateStream { get; set; }

        /// <summary>Loads the current state.</summary>
        /// <param name="client">The client.</param>
        /// <param name="id">The stream or subject.</param>
        /// <param name="saved">An earlier result to start from. It is discarded if an earlier event
        /// of its stream has been removed since, or its last event has changed.</param>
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

        /// <summary><see cref="ExecuteAsync"/> with a request id or metadata. It also returns the
        /// commit position.</summary>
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
            _ = client ?? throw new InvalidArgumentException("client is null");
            if (options?.RequestId?.Length == 0)
            {
                // The library would take it for none, and store a repeat again.
                throw new InvalidArgumentException("RequestId is empty");
            }
            KmbAggregate progress = Start(id, saved);
            TState state = saved == null ? default! : copy!(saved.State);
            var append = new AppendOptions
            {
                CreateStream = CreateStream, RequestId = options?.RequestId,
            };
            string? metadata = options?.Metadata;
            var decision = new List<(NewEvent Event, TEvent Decoded)>();
            while (true)
            {
                NewEvent[] events = decision
                    .Select(one => metadata == null ? one.Event : one.Event.WithMetadata(metadata))
                    .ToArray();
                Page? page;
                (page, progress) = await client
                    .AggregateStep(id, progress, events, append, cancellationToken)
                    .ConfigureAwait(false);
                state = (progress.Flags & Abi.AggregateReset) == 0 ? state : initial();
                state = page == null ? state : Apply(state, page, id.Stream);
                if ((progress.Flags & Abi.AggregateCommitted) != 0)
                {
                    state = decision.Select(one => one.Decoded).Aggregate(state, evolve);
                    break;
                }
                decision.Clear();
                if ((progress.Flags & Abi.AggregateDecide) != 0)
                {
                    if ((progress.Flags & Abi.AggregateRepeated) != 0)
                    {
                        break;
                    }
                    IEnumerable<TEvent> values = decide?.Invoke(state)
                        ?? throw new InvalidArgumentException("decide is null, or returned null");
                    decision.AddRange(values.Select(value => codec.RoundTrip(value, null)));
                    if (decision.Count == 0)
                    {
                        break;
                    }
                }
            }
            return Result(id, state, progress);
        }

        private static Executed<TState> Result(AggregateId id, TState state, KmbAggregate progress)
        {
            var snapshot = new Snapshot<TState>
            {
                State = state,
                Stream = id.Stream,
                StreamName = id.StreamName,
                Subject = id.Subject,
                ResumeOffset = (long)progress.ResumeOffset,
                Position = (long)progress.Position,
                EventCount = (long)progress.EventCount,
                LastOffset = (long)progress.LastOffset,
                LastTimestampNs = (long)progress.LastTimestampNs,
            };
            return new Executed<TState>
            {
                Snapshot = snapshot,
                CommitPosition = (long)progress.CommitPosition,
                Repeated = (progress.Flags & Abi.AggregateRepeated) != 0,
            };
        }

        /// <summary>Returns the progress for the first step.</summary>
        private KmbAggregate Start(AggregateId id, Snapshot<TState>? saved)
        {
            if (saved != null && copy == null)
            {
                throw new InvalidArgumentException("starting from a snapshot requires copy");
            }
            if (saved != null && (saved.Stream != id.Stream || saved.StreamName != id.StreamName
                || saved.Subject != id.Subject))
            {
                throw new InvalidArgumentException("saved belongs to another stream or subject");
            }
            return new KmbAggregate
            {
                Flags = skipRemoved ? Abi.AggregateSkipRemoved : 0,
                MaxAttempts = (ulong)maxAttempts,
                ResumeOffset = (ulong)(saved?.ResumeOffset ?? 0),
                Position = (ulong)(saved?.Position ?? 0),
                EventCount = (ulong)(saved?.EventCount ?? 0),
                LastOffset = (ulong)(saved?.LastOffset ?? 0),
                LastTimestampNs = (ulong)(saved?.LastTimestampNs ?? 0),
            };
        }

        private TState Apply(TState state, Page page, StreamId stream)
        {
            foreach (Event stored in page)
            {
                state = codec.Decode(stored, stream) is TEvent value ? evolve(state, value) : state;
            }
            return state;
        }
    }
}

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
            int maxAttempts = AggregateRules.MaxAttempts,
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
            CancellationToken cancellationToken = default)
        {
            _ = client ?? throw new InvalidArgumentException("client is null");
            Snapshot<TState> current =
                await ResumeAsync(client, id, saved, cancellationToken).ConfigureAwait(false)
                ?? Empty(id);
            for (int attempt = 1; ; attempt++)
            {
                await CatchUpAsync(client, current, cancellationToken).ConfigureAwait(false);
                IEnumerable<TEvent> values = decide?.Invoke(current.State)
                    ?? throw new InvalidArgumentException("decide is null, or returned null");
                var decision = values.Select(value => codec.RoundTrip(value, id.Subject)).ToList();
                if (decision.Count == 0)
                {
                    return current;
                }
                try
                {
                    NewEvent[] events = decision.Select(one => one.Event).ToArray();
                    AppendResult result = await AppendAsync(
                        client, current, events, cancellationToken).ConfigureAwait(false);
                    current.ResumeOffset = result.FirstOffset + events.Length;
                    current.EventCount += events.Length;
                    current.LastOffset = current.ResumeOffset - 1;
                    current.LastTimestampNs = result.TimestampNs;
                }
                catch (Exception e) when (
                    e is OffsetMismatchException or RemovedException && attempt < maxAttempts)
                {
                    current = e is RemovedException ? Empty(id) : current;
                    await Task.Delay(AggregateRules.BackoffMs(attempt), cancellationToken)
                        .ConfigureAwait(false);
                    continue;
                }
                decision.ForEach(one => current.State = evolve(current.State, one.Decoded));
                return current;
            }
        }

        private Snapshot<TState> Empty(AggregateId id) => new()
        {
            State = initial(),
            Stream = id.Stream,
            StreamName = id.StreamName,
            Subject = id.Subject,
        };

        private Task<AppendResult> AppendAsync(
            KimberliteClient client,
            Snapshot<TState> seen,
            NewEvent[] events,
            CancellationToken token)
        {
            var options = new AppendOptions { ReadPosition = seen.Position };
            if (seen.Subject is string subject)
            {
                options.Conditions = new[] { new SubjectCondition(subject, seen.ResumeOffset) };
                for (int i = 0; i < events.Length; i++)
                {
                    string metadata = SubjectSequence.Metadata(seen.EventCount + i);
                    events[i] = events[i].WithMetadata(metadata);
                }
            }
            else
            {
                options.ExpectedOffset = seen.ResumeOffset;
            }
            if (seen.StreamName == null)
            {
                return client.AppendWithAsync(seen.Stream, events, options, token);
            }
            options.CreateStream = CreateStream;
            return client.AppendNamedAsync(seen.StreamName, events, options, token);
        }

        private static Task<Page> ReadAsync(
            KimberliteClient client,
            Snapshot<TState> of,
            ReadOptions options,
            CancellationToken token) =>
            of.StreamName == null
                ? client.ReadWithAsync(of.Stream, options, token)
                : client.ReadNamedAsync(of.StreamName, options, token);

        /// <summary>Returns a copy of the snapshot; null if there is no usable one.</summary>
        private async Task<Snapshot<TState>?> ResumeAsync(
            KimberliteClient client,
            AggregateId id,
            Snapshot<TState>? saved,
            CancellationToken token)
        {
            if (saved == null)
            {
                return null;
            }
            if (copy == null)
            {
                throw new InvalidArgumentException("starting from a snapshot requires copy");
            }
            if (saved.Stream != id.Stream || saved.StreamName != id.StreamName
                || saved.Subject != id.Subject)
            {
                throw new InvalidArgumentException("saved belongs to another stream or subject");
            }
            object[] parameters =
            {
                saved.Position, saved.LastTimestampNs, saved.ResumeOffset,
                id.Stream.Value, id.StreamName ?? "",
            };
            QueryResult<Row> removals = await client
                .QueryAsync(AggregateRules.RemovalsQuery, parameters, token).ConfigureAwait(false);
            // A restore may have replaced the last event, or the offsets after it.
            if (removals.Count > 0
                || !await HasLastEventAsync(client, saved, token).ConfigureAwait(false))
            {
                return null;
            }
            Snapshot<TState> resumed = saved.Clone();
            (resumed.State, resumed.Position) = (copy(saved.State), removals.Position);
            resumed.ResumeOffset = saved.LastOffset + 1;
            return resumed;
        }

        private async Task<bool> HasLastEventAsync(
            KimberliteClient client, Snapshot<TState> saved, CancellationToken token)
        {
            ReadOptions options = OptionsFor(saved.Subject);
            (options.FromOffset, options.MaxEvents) = (saved.LastOffset, 1);
            try
            {
                Page page = await ReadAsync(client, saved, options, token).ConfigureAwait(false);
                return page.Any(last =>
                    last.Offset == saved.LastOffset && last.TimestampNs == saved.LastTimestampNs);
            }
            catch (Exception e) when (e is OffsetOutOfRangeException or StreamNotFoundException)
            {
                return false;
            }
        }

        private ReadOptions OptionsFor(string? subject) => new()
        {
            SkipExpired = skipRemoved,
            Filter = subject == null ? null : EventFilter.All.WithSubjects(subject),
        };

        private async Task CatchUpAsync(
            KimberliteClient client, Snapshot<TState> current, CancellationToken token)
        {
            ReadOptions options = OptionsFor(current.Subject);
            Page page;
            do
            {
                options.FromOffset = current.ResumeOffset;
                try
                {
                    page = await ReadAsync(client, current, options, token).ConfigureAwait(false);
                }
                catch (StreamNotFoundException) when (
                    CreateStream != null && current.StreamName != null && current.ResumeOffset == 0)
                {
                    return;
                }
                Apply(current, page);
            }
            while (page.ResumeOffset < page.StreamEndOffset);
        }

        private void Apply(Snapshot<TState> current, Page page)
        {
            if (!skipRemoved
                && (page.Any(IsTombstone)
                    || current.Subject != null && SubjectSequence.HasGap(page, current.EventCount)))
            {
                string stream = current.StreamName ?? current.Stream.ToString();
                throw new RemovedException(
                    $"events of this aggregate in stream {stream} were erased; set "
                    + "skipRemoved to load the remaining events");
            }
            foreach (Event stored in page)
            {
                (current.LastOffset, current.LastTimestampNs) = (stored.Offset, stored.TimestampNs);
                if (codec.Decode(stored, current.Stream) is TEvent value)
                {
                    current.State = evolve(current.State, value);
                }
            }
            // A later position would hide an erasure of events that are already applied.
            if (current.ResumeOffset == 0)
            {
                current.Position = page.Position;
            }
            current.ResumeOffset = page.ResumeOffset;
            current.EventCount += page.Count;
        }

        private static bool IsTombstone(Event stored) =>
            stored.Type is SystemEventType.Erased or SystemEventType.Placeholder;
    }
}

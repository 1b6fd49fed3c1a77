using System;
using System.Collections.Generic;

namespace Kimberlite.Client
{
    /// <summary>One of the aggregates of <see cref="AggregatePart.ExecuteAllAsync"/>. It takes part
    /// in only one command, and is not thread-safe.</summary>
    /// <typeparam name="TState">The state's type.</typeparam>
    /// <typeparam name="TEvent">The events' common type.</typeparam>
    public sealed class AggregatePart<TState, TEvent> : AggregatePart
        where TEvent : class
    {
        private readonly Aggregate<TState, TEvent> aggregate;
        private readonly List<TEvent> decision = new();

        // The state without the events that are being appended, if it can be copied.
        private TState before = default!;

        internal AggregatePart(
            Aggregate<TState, TEvent> aggregate, AggregateId id, Snapshot<TState>? saved)
            : base(id, FirstProgress(aggregate, id, saved), new AppendOptions
            {
                CreateStream = aggregate.CreateStream,
                SummaryType = aggregate.SummaryType,
            })
        {
            this.aggregate = aggregate;
            State = saved == null ? default! : aggregate.Copy!(saved.State);
        }

        /// <summary>The state to decide on. The decision must not modify it.</summary>
        public TState State { get; private set; }

        /// <summary>Adds an event to the decision. The state includes it only after the
        /// decision.</summary>
        /// <param name="value">The event.</param>
        public void Emit(TEvent value) => decision.Add(value);

        /// <summary>Adds events to the decision.</summary>
        /// <param name="values">The events.</param>
        public void EmitAll(IEnumerable<TEvent> values) =>
            decision.AddRange(values ?? throw new InvalidArgumentException("values is null"));

        /// <summary>Returns the state after the command.</summary>
        /// <returns>The snapshot.</returns>
        /// <exception cref="InvalidArgumentException">The command has not succeeded.</exception>
        public Snapshot<TState> GetSnapshot() => IsComplete
            ? Result().Snapshot
            : throw new InvalidArgumentException("the part's command has not succeeded");

        internal Executed<TState> Result() => new()
        {
            Snapshot = new Snapshot<TState>
            {
                State = State,
                Stream = Id.Stream,
                StreamName = Id.StreamName,
                Subject = Id.Subject,
                ResumeOffset = (long)Progress.ResumeOffset,
                Position = (long)Progress.Position,
                EventCount = (long)Progress.EventCount,
                LastOffset = (long)Progress.LastOffset,
                LastTimestampNs = (long)Progress.LastTimestampNs,
            },
            CommitPosition = (long)Progress.CommitPosition,
            Repeated = Has(Abi.AggregateRepeated),
        };

        internal override bool ApplyDecision()
        {
            if (decision.Count == 0)
            {
                return false;
            }
            List<(NewEvent Event, TEvent Decoded)> encoded =
                decision.ConvertAll(value => aggregate.Codec.RoundTrip(value, null));
            Events = encoded
                .ConvertAll(one => Metadata == null ? one.Event : one.Event.WithMetadata(Metadata))
                .ToArray();
            if (aggregate.Copy != null)
            {
                before = aggregate.Copy(State);
            }
            else
            {
                KmbAggregate modified = Progress;
                modified.Flags |= Abi.AggregateModified;
                Progress = modified;
            }
            encoded.ForEach(one => State = aggregate.Evolve(State, one.Decoded));
            return true;
        }

        private protected override void ApplyPage(Page page)
        {
            decision.Clear();
            State = Has(Abi.AggregateReset) ? aggregate.Initial() : State;
            foreach (Event stored in page)
            {
                if (aggregate.Codec.Decode(stored, Id.Stream) is TEvent value)
                {
                    State = aggregate.Evolve(State, value);
                }
            }
        }

        private protected override void Settle()
        {
            if (Events.Length > 0 && aggregate.Copy != null && !Has(Abi.AggregateCommitted))
            {
                State = before;
            }
            (before, Events) = (default!, Array.Empty<NewEvent>());
        }

        private static KmbAggregate FirstProgress(
            Aggregate<TState, TEvent> aggregate, AggregateId id, Snapshot<TState>? saved)
        {
            // A load would start at a summary that the codec skips, and so lose the earlier events.
            if (aggregate.SummaryType is { } type && !aggregate.Codec.IsRegistered(type))
            {
                throw new InvalidArgumentException($"SummaryType {type} is not registered");
            }
            if (saved != null && aggregate.Copy == null)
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
                Flags = aggregate.SkipRemoved ? Abi.AggregateSkipRemoved : 0,
                MaxAttempts = (ulong)aggregate.MaxAttempts,
                ResumeOffset = (ulong)(saved?.ResumeOffset ?? 0),
                Position = (ulong)(saved?.Position ?? 0),
                EventCount = (ulong)(saved?.EventCount ?? 0),
                LastOffset = (ulong)(saved?.LastOffset ?? 0),
                LastTimestampNs = (ulong)(saved?.LastTimestampNs ?? 0),
            };
        }
    }
}

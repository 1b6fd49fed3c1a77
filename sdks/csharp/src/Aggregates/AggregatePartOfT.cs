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

        // A state that reflects only stored events, and that evolve never gets. It is valid if the
        // caller's snapshot or a copy has provided it.
        private TState stored = default!;
        private bool hasStored;

        // Whether the state reflects events that have not committed.
        private bool hasNewEvents;

        internal AggregatePart(
            Aggregate<TState, TEvent> aggregate, AggregateId id, Snapshot<TState>? saved)
            : base(id, aggregate.Settings())
        {
            this.aggregate = aggregate;
            State = saved == null ? aggregate.Initial() : Resume(saved);
        }

        /// <summary>The state to decide on. The decision must not modify it.</summary>
        public TState State { get; private set; }

        /// <summary>Makes the command throw <see cref="OffsetMismatchException"/> if this part has
        /// changed.</summary>
        /// <param name="version">The <see cref="Snapshot{TState}.GetVersion"/> that its state must
        /// still have.</param>
        /// <returns>This part.</returns>
        public AggregatePart<TState, TEvent> ExpectedVersion(long version)
        {
            Numbers.Flags |= Abi.PartExpectVersion;
            Numbers.ExpectedVersion = Times.Count(version, nameof(version));
            return this;
        }

        /// <summary>Adds an event to the decision. The state includes it only after the
        /// decision.</summary>
        /// <param name="value">The event.</param>
        /// <exception cref="InvalidArgumentException">The part is not in the list of the deciding
        /// command.</exception>
        public void Emit(TEvent value)
        {
            CheckDeciding();
            decision.Add(value);
        }

        /// <summary>Adds events to the decision, as <see cref="Emit"/> does.</summary>
        /// <param name="values">The events.</param>
        public void EmitAll(IEnumerable<TEvent> values)
        {
            CheckDeciding();
            decision.AddRange(values ?? throw new InvalidArgumentException("values is null"));
        }

        /// <summary>Returns the state after the command.</summary>
        /// <returns>The snapshot.</returns>
        /// <exception cref="InvalidArgumentException">The command has not succeeded.</exception>
        public Snapshot<TState> GetSnapshot() => Stage != PartStage.Complete
            ? throw new InvalidArgumentException("the part's command has not succeeded")
            : new Snapshot<TState>
            {
                State = State,
                Stream = Id.Stream,
                StreamName = Id.StreamName,
                Subject = Id.Subject,
                ResumeOffset = (long)Numbers.ResumeOffset,
                Position = (long)Numbers.Position,
                EventCount = (long)Numbers.EventCount,
                LastOffset = (long)Numbers.LastOffset,
                LastTimestampNs = (long)Numbers.LastTimestampNs,
                HistoryVersion = (long)Numbers.Version,
                Whole = Has(Abi.PartWhole),
            };

        internal override void ApplyStep(Page? page, int first, bool isCommitted)
        {
            if (hasNewEvents && !isCommitted && hasStored)
            {
                State = aggregate.Copy!(stored);
            }
            hasNewEvents = false;
            decision.Clear();
            int count = (int)Numbers.PageEvents;
            if (Has(Abi.PartReset) || count > 0)
            {
                hasStored = false;
            }
            if (Has(Abi.PartReset))
            {
                State = aggregate.Initial();
            }
            for (int index = first; index < first + count; index++)
            {
                if (aggregate.Codec.Decode(page![index], Id.Stream) is TEvent value)
                {
                    State = aggregate.Evolve(State, value);
                }
            }
        }

        internal override List<NewEvent> ApplyDecision()
        {
            List<(NewEvent Event, TEvent Decoded)> encoded =
                decision.ConvertAll(value => aggregate.Codec.RoundTrip(value, null));
            if (encoded.Count > 0)
            {
                if (aggregate.Copy == null)
                {
                    Numbers.Flags |= Abi.PartModified;
                }
                else if (!hasStored)
                {
                    stored = aggregate.Copy(State);
                    hasStored = true;
                }
                hasNewEvents = true;
                encoded.ForEach(one => State = aggregate.Evolve(State, one.Decoded));
            }
            return encoded.ConvertAll(one => one.Event);
        }

        /// <summary>Takes the numbers of a snapshot, and returns a copy of its state.</summary>
        private TState Resume(Snapshot<TState> saved)
        {
            if (aggregate.Copy == null)
            {
                throw new InvalidArgumentException("starting from a snapshot requires copy");
            }
            if (saved.Stream != Id.Stream || saved.StreamName != Id.StreamName
                || saved.Subject != Id.Subject)
            {
                throw new InvalidArgumentException("saved belongs to another stream or subject");
            }
            Numbers.Flags = saved.Whole ? Abi.PartWhole : 0;
            Numbers.ResumeOffset = (ulong)saved.ResumeOffset;
            Numbers.Position = (ulong)saved.Position;
            Numbers.EventCount = (ulong)saved.EventCount;
            Numbers.LastOffset = (ulong)saved.LastOffset;
            Numbers.LastTimestampNs = (ulong)saved.LastTimestampNs;
            Numbers.Version = (ulong)saved.HistoryVersion;
            stored = saved.State;
            hasStored = true;
            return aggregate.Copy(stored);
        }
    }
}

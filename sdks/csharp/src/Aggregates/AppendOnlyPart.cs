using System.Collections.Generic;

namespace Kimberlite.Client
{
    /// <summary>A part of <see cref="AggregatePart.ExecuteAllAsync"/> that has no state. It takes
    /// part in only one command, and is not thread-safe.</summary>
    /// <typeparam name="TEvent">The events' common type.</typeparam>
    public sealed class AppendOnlyPart<TEvent> : AggregatePart
        where TEvent : class
    {
        private readonly EventCodec<TEvent> codec;
        private readonly List<TEvent> decision = new();

        internal AppendOnlyPart(EventCodec<TEvent> codec, AggregateId id, PartSettings settings)
            : base(id, settings)
        {
            this.codec = codec;
            Numbers.Flags = Abi.PartAppendOnly;
        }

        /// <summary>Adds an event to the decision.</summary>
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

        internal override void ApplyStep(Page? page, int first, bool isCommitted) =>
            decision.Clear();

        internal override List<NewEvent> ApplyDecision() =>
            decision.ConvertAll(value => codec.RoundTrip(value, null).Event);
    }
}

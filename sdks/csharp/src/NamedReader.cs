using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>A follower whose place the database keeps under a name. Open it with
    /// <c>OpenReaderAsync</c>; disposing it releases the name.</summary>
    /// <remarks>The next owner continues after the last commit, so after a crash it gets the events
    /// since then again.</remarks>
    public sealed class NamedReader : Subscription
    {
        private readonly KmbCallOptions callOptions;

        internal NamedReader(SubscriptionBuffer buffer, KmbCallOptions callOptions)
            : base(buffer) => this.callOptions = callOptions;

        /// <summary>Stores that this event and all before it were handled.</summary>
        /// <param name="one">An event of this reader.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>A task that completes when that is durable.</returns>
        /// <exception cref="ReaderTakenException">The reader has another owner by now, or was
        /// deleted.</exception>
        public Task CommitAsync(Event one, CancellationToken cancellationToken = default) =>
            one.NextPlace is Place place
                ? CommitAsync(place, cancellationToken)
                : Task.FromException(new InvalidArgumentException(
                    "the event has no place; commit one delivered by this reader"));

        /// <summary>Stores that all events before a place were handled. A place before the stored
        /// one changes nothing.</summary>
        /// <param name="place">A place that this reader has reached, such as
        /// <see cref="Subscription.Place"/>.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>A task that completes when that is durable.</returns>
        /// <exception cref="ReaderTakenException">The reader has another owner by now, or was
        /// deleted.</exception>
        public unsafe Task CommitAsync(
            Place place, CancellationToken cancellationToken = default) =>
            Buffer.Connection.Trace("commit_reader").Around(Call<bool>.Copying(
                this,
                (queue, tag, operation, detail) =>
                {
                    KmbPlace reached = place.ToNative();
                    KmbCallOptions call = callOptions;
                    return Native.kmb_submit_named_reader_commit(
                        Buffer.Value, queue, &reached, &call, tag, operation, detail);
                },
                completion => true,
                cancellationToken,
                onFailure: Buffer.DoubtLease));
    }

    /// <summary>Information about a named reader.</summary>
    public sealed class ReaderInfo
    {
        /// <summary>Creates an empty value, for deserializers and tests.</summary>
        public ReaderInfo()
        {
        }

        /// <summary>Its name.</summary>
        public string Name { get; init; } = "";

        /// <summary>Whose it is.</summary>
        public string Principal { get; init; } = "";

        /// <summary>Where it continues.</summary>
        public Place Place { get; init; }

        /// <summary>The events from there on in the streams that it follows, of any type and
        /// subject.</summary>
        public long LagEvents { get; init; }

        /// <summary>How long ago the first of them was committed; zero without any.</summary>
        public TimeSpan Lag { get; init; }

        /// <summary>Whether it has an owner.</summary>
        public bool IsActive { get; init; }

        internal static ReaderInfo Read(RecordReader r) => new ReaderInfo
        {
            Name = r.Text(),
            Principal = r.Text(),
            Place = ReadPlace(r.Nested()),
            IsActive = r.Number() != 0,
            LagEvents = r.Number(),
            Lag = TimeSpan.FromMilliseconds(r.Number()),
        };

        private static Place ReadPlace(RecordReader r) =>
            new Place(r.Number(), new StreamId(r.Number()), r.Number());

        /// <inheritdoc/>
        public override string ToString() =>
            $"ReaderInfo({Name}, {LagEvents} events behind, active: {IsActive})";
    }
}

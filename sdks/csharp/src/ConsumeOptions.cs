using System;
using System.Diagnostics.CodeAnalysis;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="KimberliteClient.ConsumeAsync"/> and
    /// <see cref="KimberliteClient.ConsumeBatchesAsync"/>.</summary>
    public sealed partial class ConsumeOptions
    {
        private EventFilter? selection;

        /// <summary>Selects streams and events; by default all. It cannot be set to null. All
        /// workers of a group need the same filter.</summary>
        [DisallowNull]
        public EventFilter? Filter
        {
            get => selection;
            set => selection = EventFilter.Required(value);
        }

        /// <summary>Deletes the program's copies of removed events. It is retried until it
        /// succeeds.</summary>
        public Func<RemovalNotice, CancellationToken, Task>? OnRemoval { get; set; }

        /// <summary>Receives each failure of a handler, with its event or the first of its batch.
        /// It can classify the failure by throwing <see cref="RetryLaterException"/> or
        /// <see cref="ParkEventException"/>. Any other exception ends the worker, and the attempt
        /// does not count. Without this or a listener for <see cref="KimberliteLog"/>, failures are
        /// written to standard error.</summary>
        public Action<Exception, Event>? OnError { get; set; }

        /// <summary>Called when the worker catches up, falls behind or is disconnected.</summary>
        public Action<SubscriptionState>? OnState { get; set; }

        internal ConsumeOptions Copy() => (ConsumeOptions)MemberwiseClone();

        internal SubscribeOptions ToSubscribeOptions() => new()
        {
            Filter = Filter ?? EventFilter.All,
            OnState = OnState,
            RemovalNotices = OnRemoval != null,
            Worker = this,
        };

        private static ulong Milliseconds(TimeSpan duration, string name) =>
            duration < TimeSpan.Zero
                ? throw new InvalidArgumentException($"{name} is negative")
                : Times.Ms(duration);
    }
}

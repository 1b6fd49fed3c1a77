using System;
using System.Diagnostics.CodeAnalysis;

namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="KimberliteClient.SubscribeWithAsync"/>,
    /// <see cref="KimberliteClient.FollowWithAsync"/> and
    /// <see cref="KimberliteClient.OpenReaderWithAsync"/>.</summary>
    public sealed partial class SubscribeOptions
    {
        private EventFilter? selection;

        internal unsafe delegate uint Borrower(KmbSubscribeOptions* options);

        /// <summary>Where a subscription to one stream begins.</summary>
        public long FromOffset { get; set; }

        /// <summary>Where a subscription to all streams begins, such as
        /// <see cref="Place.Now"/>.</summary>
        public Place From { get; set; }

        /// <summary>Selects streams and events; by default all. It cannot be set to
        /// null.</summary>
        [DisallowNull]
        public EventFilter? Filter
        {
            get => selection;
            set => selection = EventFilter.Required(value);
        }

        /// <summary>Called when the subscription catches up, falls behind or is disconnected. It
        /// runs within the call or loop that waits for events, which throws any exception from
        /// it.</summary>
        public Action<SubscriptionState>? OnState { get; set; }

        /// <summary>Set to join a worker group.</summary>
        internal ConsumeOptions? Worker { get; set; }

        /// <summary>Calls a function of the library with options that are valid until it returns.
        /// Without a stream they select all streams, and with a name a named reader.</summary>
        internal unsafe uint Lend(StreamArgument? stream, string? name, Borrower borrower) =>
            EventFilter.Lend(stream == null ? Filter ?? EventFilter.All : Filter, filter =>
            {
                CheckStart(stream);
                KmbPlace from = From.ToNative();
                // With the terminator, an empty name is not a null pointer, which means no name.
                byte[]? utf8 = name == null ? null : Text.Utf8(name + "\0", nameof(name));
                UIntPtr streamNameLen = UIntPtr.Zero;
                fixed (byte* text = utf8, streamName = stream?.Name(out streamNameLen))
                {
                    var options = new KmbSubscribeOptions
                    {
                        Size = (uint)sizeof(KmbSubscribeOptions),
                        Flags = stream == null ? Abi.SubscribeAllStreams : 0,
                        StreamId = stream?.Number ?? 0,
                        StreamName = streamName,
                        StreamNameLen = streamNameLen,
                        FromOffset = Times.Count(FromOffset, "fromOffset"),
                        From = stream == null ? &from : null,
                        Filter = filter,
                        Name = text,
                        NameLen = (UIntPtr)(utf8 == null ? 0 : utf8.Length - 1),
                    };
                    Pack(ref options);
                    Worker?.Pack(ref options);
                    return borrower(&options);
                }
            });

        private void CheckStart(StreamArgument? stream)
        {
            if (stream == null ? FromOffset != 0 : From != Place.Start)
            {
                throw new InvalidArgumentException(
                    "FromOffset only applies to one stream, and From only to all streams");
            }
        }
    }
}

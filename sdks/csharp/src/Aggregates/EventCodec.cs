using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>Converts between a program's records and events. It is immutable.</summary>
    /// <typeparam name="TEvent">The common base class or interface of the records.</typeparam>
    public sealed class EventCodec<TEvent>
        where TEvent : class
    {
        private readonly IEventFormat format;
        private readonly Dictionary<Type, string> names = new();
        private readonly Dictionary<string, Decoder> decoders = new()
        {
            [SystemEventType.Erased] = _ => null,
            [SystemEventType.Placeholder] = _ => null,
        };

        private readonly HashSet<string> oldTypes = new();
        private readonly bool ignoreUnknown;

        /// <summary>Creates a codec without event types.</summary>
        /// <param name="format">The format of the events' data.</param>
        public EventCodec(IEventFormat format) =>
            this.format = format ?? throw new InvalidArgumentException("format is null");

        private EventCodec(EventCodec<TEvent> original, bool ignoreUnknown)
        {
            format = original.format;
            names = new(original.names);
            decoders = new(original.decoders);
            oldTypes = new(original.oldTypes);
            this.ignoreUnknown = ignoreUnknown;
        }

        private delegate TEvent? Decoder(ReadOnlyMemory<byte> data);

        /// <summary>Registers an event type.</summary>
        /// <typeparam name="T">Its class.</typeparam>
        /// <param name="name">The event type.</param>
        /// <returns>A copy with this type.</returns>
        public EventCodec<TEvent> WithType<T>(string name)
            where T : TEvent
        {
            EventCodec<TEvent> copy = WithUpcaster<T>(name, value => value);
            _ = copy.oldTypes.Remove(name);
            return copy.names.TryAdd(typeof(T), name)
                ? copy
                : throw new InvalidArgumentException(
                    $"{typeof(T)} has two event types; use an upcaster");
        }

        /// <summary>Registers an event type that is no longer written.</summary>
        /// <typeparam name="T">The class as which its events are read.</typeparam>
        /// <param name="name">The old event type.</param>
        /// <param name="upcaster">Converts them to a current event.</param>
        /// <returns>A copy with this type.</returns>
        public EventCodec<TEvent> WithUpcaster<T>(string name, Func<T, TEvent> upcaster)
        {
            _ = upcaster ?? throw new InvalidArgumentException("upcaster is null");
            EventCodec<TEvent> copy = With(name, data => upcaster((T)format.Read(data, typeof(T)))
                ?? throw new MismatchException("the format or upcaster returned null"));
            _ = copy.oldTypes.Add(name);
#if NET8_0_OR_GREATER
            (format as JsonEventFormat)?.NoteEnums(typeof(T));
#endif
            return copy;
        }

        /// <summary>Registers an event type that decodes to null.</summary>
        /// <param name="name">The event type.</param>
        /// <returns>A copy with this type.</returns>
        public EventCodec<TEvent> WithIgnored(string name) => With(name, _ => null);

        /// <summary>Makes all unregistered types decode to null, instead of failing.</summary>
        /// <param name="ignore">Whether to ignore them.</param>
        /// <returns>A copy with this option.</returns>
        public EventCodec<TEvent> WithIgnoreUnknown(bool ignore = true) => new(this, ignore);

        /// <summary>Encodes a value.</summary>
        /// <param name="value">The value.</param>
        /// <param name="subject">The event's subject.</param>
        /// <param name="eventId">The event's id.</param>
        /// <returns>An event with the value's type and data.</returns>
        /// <exception cref="InvalidArgumentException">Its class is not registered, or it would not
        /// decode to an equal value. The message names the field.</exception>
        public NewEvent Encode(TEvent value, string? subject = null, string? eventId = null) =>
            RoundTrip(value, subject, eventId).Event;

        /// <summary>Adapts a handler of decoded values for
        /// <see cref="KimberliteClient.ConsumeAsync"/>. If the result is passed to that call
        /// itself, a filter by type also selects the old events that upcasters convert to those
        /// types.</summary>
        /// <param name="typed">The handler.</param>
        /// <returns>A handler that skips ignored events, and fails if an event cannot be
        /// decoded.</returns>
        public Func<Event, CancellationToken, Task> Handler(
            Func<TEvent, Event, CancellationToken, Task> typed) =>
            typed == null
                ? throw new InvalidArgumentException("typed is null")
                : new TypedHandler<Event>(oldTypes, (one, types, stop) =>
                    Selected(one, types) is TEvent value
                        ? typed(value, one, stop)
                        : Task.CompletedTask).HandleAsync;

        /// <summary>Adapts a handler of decoded values for
        /// <see cref="KimberliteClient.ConsumeBatchesAsync"/>.</summary>
        /// <param name="typed">The handler, which never receives an empty list.</param>
        /// <returns>A handler that omits ignored events, and fails if an event cannot be
        /// decoded.</returns>
        public Func<IReadOnlyList<Event>, CancellationToken, Task> BatchHandler(
            Func<IReadOnlyList<(TEvent Value, Event Event)>, CancellationToken, Task> typed)
        {
            _ = typed ?? throw new InvalidArgumentException("typed is null");
            return new TypedHandler<IReadOnlyList<Event>>(oldTypes, (events, types, stop) =>
            {
                var pairs = new List<(TEvent, Event)>(events.Count);
                foreach (Event one in events)
                {
                    if (Selected(one, types) is TEvent value)
                    {
                        pairs.Add((value, one));
                    }
                }
                return pairs.Count == 0 ? Task.CompletedTask : typed(pairs, stop);
            }).HandleAsync;
        }

        /// <summary>Decodes an event.</summary>
        /// <param name="stored">The event.</param>
        /// <returns>Its value; null for an ignored or erased event.</returns>
        /// <exception cref="EventDecodeException">Its type is unknown, or its data is
        /// invalid.</exception>
        public TEvent? Decode(Event stored) => Decode(stored, stored.StreamId);

        internal bool HasUpcaster(string name) => oldTypes.Contains(name);

        internal bool IsRegistered(string name) => names.ContainsValue(name);

        internal TEvent? Decode(Event stored, StreamId? stream)
        {
            if (!decoders.TryGetValue(stored.Type ?? "", out Decoder? decoder))
            {
                return ignoreUnknown
                    ? null
                    : throw new EventDecodeException(
                        ErrorReason.UnknownType, stored, stream,
                        "the type is unknown; register it with the codec, or ignore it");
            }
            try
            {
                return decoder(stored.Data);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                throw new EventDecodeException(
                    ErrorReason.InvalidData, stored, stream, MismatchException.Describe(e));
            }
        }

        /// <summary>Decodes an event that has or converts to one of the types, if any are given.
        /// </summary>
        private TEvent? Selected(Event stored, string[] types)
        {
            TEvent? value = Decode(stored);
            return value == null
                || types.Length == 0
                || Array.IndexOf(types, stored.Type) >= 0
                || !names.TryGetValue(value.GetType(), out string? current)
                || Array.IndexOf(types, current) >= 0
                    ? value
                    : null;
        }

        /// <summary>Also returns the value that readers of the event will get.</summary>
        internal (NewEvent Event, TEvent Decoded) RoundTrip(
            TEvent value, string? subject, string? eventId = null)
        {
            Type type = value?.GetType() ?? throw new InvalidArgumentException("an event is null");
            if (!names.TryGetValue(type, out string? name))
            {
                throw new InvalidArgumentException($"{type} is not registered; use WithType");
            }
            try
            {
                (byte[] data, object decoded) = Verified(value);
                return (new NewEvent(data, name, subject, eventId), (TEvent)decoded);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                throw new InvalidArgumentException(
                    $"{type} cannot be encoded: {MismatchException.Describe(e)}");
            }
        }

        private (byte[] Data, object Decoded) Verified(TEvent value)
        {
#if NET8_0_OR_GREATER
            if (format is JsonEventFormat json)
            {
                return json.RoundTrip(value);
            }
#endif
            byte[] data = format.Write(value);
            object decoded = format.Read(data, value.GetType());
            ValueComparer.ByFields.Check(value, decoded);
            return (data, decoded);
        }

        private EventCodec<TEvent> With(string name, Decoder decoder)
        {
            var copy = new EventCodec<TEvent>(this, ignoreUnknown);
            return !string.IsNullOrEmpty(name) && copy.decoders.TryAdd(name, decoder)
                ? copy
                : throw new InvalidArgumentException(
                    $"the event type \"{name}\" is empty, reserved or repeated");
        }
    }
}

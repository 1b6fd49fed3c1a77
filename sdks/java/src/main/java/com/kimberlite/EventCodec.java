package com.kimberlite;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Function;
import java.util.function.Predicate;

/**
 * Converts between a program's objects and events. It is immutable.
 *
 * @param <E> the common type of the objects, such as a sealed interface
 */
public final class EventCodec<E> {
    private interface Decoder<E> {
        Optional<E> decode(byte[] data) throws Exception;
    }

    /** An event, and the value that its readers will get. */
    record Encoded<E>(NewEvent event, E decoded) {}

    private final EventFormat format;
    private final RoundTrip roundTrip;
    private final Map<Class<?>, String> names = new HashMap<>();
    private final Map<String, Decoder<E>> decoders = new HashMap<>();
    private final Set<String> oldTypes = new HashSet<>();
    private final boolean ignoreUnknown;

    /**
     * Creates a codec without event types.
     *
     * @param format the format of the events' data
     */
    public EventCodec(EventFormat format) {
        this.format = Objects.requireNonNull(format, "format");
        roundTrip = new RoundTrip(format);
        ignoreUnknown = false;
    }

    private EventCodec(EventCodec<E> original, boolean ignoreUnknown) {
        format = original.format;
        roundTrip = original.roundTrip;
        names.putAll(original.names);
        decoders.putAll(original.decoders);
        oldTypes.addAll(original.oldTypes);
        this.ignoreUnknown = ignoreUnknown;
    }

    /**
     * Registers an event type.
     *
     * @param name the event type
     * @param type its class
     * @return a copy with this type
     */
    public EventCodec<E> withType(String name, Class<? extends E> type) {
        EventCodec<E> copy = withUpcaster(name, type, value -> value);
        copy.oldTypes.remove(name);
        if (copy.names.put(type, name) != null) {
            throw new InvalidArgumentException(type + " has two event types; use an upcaster");
        }
        return copy;
    }

    /**
     * Registers an event type that is no longer written.
     *
     * @param <T> the old class
     * @param name the old event type
     * @param type the class as which its events are read
     * @param upcaster converts them to a current event
     * @return a copy with this type
     */
    public <T> EventCodec<E> withUpcaster(
            String name, Class<T> type, Function<? super T, ? extends E> upcaster) {
        Objects.requireNonNull(type, "type");
        Objects.requireNonNull(upcaster, "upcaster");
        EventCodec<E> copy =
                with(name, data -> Optional.of(upcaster.apply(type.cast(format.read(data, type)))));
        copy.oldTypes.add(name);
        EnumValues.note(format, type);
        return copy;
    }

    /**
     * Registers an event type that decodes to no value.
     *
     * @param name the event type
     * @return a copy with this type
     */
    public EventCodec<E> withIgnored(String name) {
        return with(name, data -> Optional.empty());
    }

    /**
     * Makes all unregistered types decode to no value, instead of failing.
     *
     * @param ignoreUnknown whether to ignore them
     * @return a copy with this option
     */
    public EventCodec<E> withIgnoreUnknown(boolean ignoreUnknown) {
        return new EventCodec<>(this, ignoreUnknown);
    }

    boolean hasUpcaster(String name) {
        return oldTypes.contains(name);
    }

    boolean isRegistered(String name) {
        return names.containsValue(name);
    }

    private EventCodec<E> with(String name, Decoder<E> decoder) {
        EventCodec<E> copy = new EventCodec<>(this, ignoreUnknown);
        if (name.isEmpty() || isTombstone(name) || copy.decoders.put(name, decoder) != null) {
            throw new InvalidArgumentException(
                    "the event type \"" + name + "\" is empty, reserved or repeated");
        }
        return copy;
    }

    /** Adds all old types, because only an upcaster's result shows which type it converts to. */
    Set<String> withOldTypes(List<String> types) {
        Set<String> all = new TreeSet<>(oldTypes);
        all.addAll(types);
        return all;
    }

    /** Returns a copy that ignores old events unless they have or convert to one of the types. */
    EventCodec<E> selecting(List<String> types) {
        EventCodec<E> copy = new EventCodec<>(this, ignoreUnknown);
        for (String old : oldTypes) {
            Predicate<E> isSelected =
                    value -> {
                        String current = names.get(value.getClass());
                        return types.contains(old) || current == null || types.contains(current);
                    };
            copy.decoders.put(old, data -> decoders.get(old).decode(data).filter(isSelected));
        }
        return copy;
    }

    private static boolean isTombstone(String type) {
        return type.equals(SystemEventType.ERASED) || type.equals(SystemEventType.PLACEHOLDER);
    }

    /**
     * Encodes a value, and checks that decoding restores every field that the format does not
     * {@linkplain EventFormat#excludes exclude}. Collections are compared by their elements.
     * Classes of the JDK, Protocol Buffers messages, and classes in packages that are not open to
     * this module are compared with {@code equals}.
     *
     * @param value the value
     * @return an event with its type and data
     * @throws InvalidArgumentException if its class is not registered, or it would not decode to
     *     the same value; the message names the field
     */
    public NewEvent encode(E value) {
        return roundTrip(value).event();
    }

    Encoded<E> roundTrip(E value) {
        Class<?> type = Objects.requireNonNull(value, "event").getClass();
        String name = names.get(type);
        if (name == null) {
            throw new InvalidArgumentException(type + " is not registered; add it with withType");
        }
        try {
            byte[] data = format.write(value);
            NewEvent event = NewEvent.of(data).withType(name);
            E decoded = decoders.get(name).decode(data).orElseThrow();
            roundTrip.check(value, decoded);
            return new Encoded<>(event, decoded);
        } catch (Exception e) {
            throw new InvalidArgumentException(
                    type + " cannot be encoded: " + Mismatch.of(e).getMessage());
        }
    }

    /**
     * Adapts a handler of decoded values for {@link KimberliteClient#consume}. If the result is
     * passed to that call itself, a filter by type also selects the old events that upcasters
     * convert to those types.
     *
     * @param typed the handler
     * @return a handler that skips ignored events, and fails if an event cannot be decoded
     */
    public Handler<Event> handler(Handler.Typed<? super E> typed) {
        Objects.requireNonNull(typed, "typed");
        return TypedHandler.of(this, codec -> codec.adapt(typed));
    }

    private Handler<Event> adapt(Handler.Typed<? super E> typed) {
        return event -> {
            Optional<E> value = decode(event);
            if (value.isPresent()) {
                typed.handle(value.get(), event);
            }
        };
    }

    /**
     * Adapts a handler of decoded values for {@link KimberliteClient#consumeBatches}.
     *
     * @param typed the handler, which is not called if all events of a batch are ignored
     * @return a handler that omits ignored events, and fails if an event cannot be decoded
     */
    public Handler<List<Event>> batchHandler(Handler<? super List<DecodedEvent<E>>> typed) {
        Objects.requireNonNull(typed, "typed");
        return TypedHandler.of(this, codec -> codec.adaptBatches(typed));
    }

    private Handler<List<Event>> adaptBatches(Handler<? super List<DecodedEvent<E>>> typed) {
        return events -> {
            List<DecodedEvent<E>> batch = new ArrayList<>();
            for (Event event : events) {
                decode(event).ifPresent(value -> batch.add(new DecodedEvent<>(value, event)));
            }
            if (!batch.isEmpty()) {
                typed.handle(batch);
            }
        };
    }

    /**
     * Decodes an event.
     *
     * @param event the event
     * @return its value; empty for an ignored or erased event
     * @throws EventDecodeException if its type is unknown or its data is invalid
     */
    public Optional<E> decode(Event event) {
        return decode(event, event.hasOrigin() ? event.streamId().value() : 0);
    }

    Optional<E> decode(Event event, long stream) {
        String name = event.type().orElse("");
        Decoder<E> decoder = decoders.get(name);
        if (decoder == null) {
            if (ignoreUnknown || isTombstone(name)) {
                return Optional.empty();
            }
            String problem = "the type is unknown; register it with the codec, or ignore it";
            throw new EventDecodeException(ErrorReason.UNKNOWN_TYPE, event, stream, problem);
        }
        byte[] data = event.data();
        try {
            return decoder.decode(data);
        } catch (Exception e) {
            throw new EventDecodeException(
                    ErrorReason.INVALID_DATA, event, stream, Mismatch.of(e).getMessage());
        }
    }
}

package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.reflect.Constructor;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;

/** Binds records to JSON trees, because JSON libraries turn missing fields into zero by default. */
final class RecordFormat implements EventFormat {
    /** A failure whose message names only declarations, and can therefore be logged. */
    static final class Mismatch extends RuntimeException {
        private static final long serialVersionUID = 1L;

        Mismatch(String message) {
            super(message);
        }

        static String describe(Exception failure) {
            return failure instanceof Mismatch
                    ? failure.getMessage()
                    : "invalid value (" + failure.getClass().getSimpleName() + ")";
        }
    }

    private record Shape(Constructor<?> constructor, List<RecordComponent> components) {}

    private static final int MAX_DEPTH = 64;

    private static final Map<Type, Function<Object, Object>> SCALARS =
            Map.ofEntries(
                    Map.entry(boolean.class, Boolean.class::cast),
                    Map.entry(Boolean.class, Boolean.class::cast),
                    Map.entry(int.class, node -> Math.toIntExact(integer(node))),
                    Map.entry(Integer.class, node -> Math.toIntExact(integer(node))),
                    Map.entry(long.class, RecordFormat::integer),
                    Map.entry(Long.class, RecordFormat::integer),
                    Map.entry(double.class, RecordFormat::finite),
                    Map.entry(Double.class, RecordFormat::finite),
                    Map.entry(String.class, String.class::cast),
                    Map.entry(UUID.class, node -> uuid((String) node)),
                    Map.entry(BigDecimal.class, node -> new BigDecimal((String) node)),
                    Map.entry(Instant.class, node -> Instant.parse((String) node)),
                    Map.entry(OffsetDateTime.class, node -> OffsetDateTime.parse((String) node)),
                    Map.entry(LocalDate.class, node -> LocalDate.parse((String) node)));

    private final Map<Class<?>, Shape> shapes = new ConcurrentHashMap<>();
    private final JsonParser parser;
    private final JsonPrinter printer;

    RecordFormat(JsonParser parser, JsonPrinter printer) {
        this.parser = Objects.requireNonNull(parser, "parser");
        this.printer = Objects.requireNonNull(printer, "printer");
    }

    @Override
    public byte[] write(Object value) throws Exception {
        return Text.utf8(printer.print(toTree(value, 0)), "the event");
    }

    @Override
    public Object read(byte[] data, Class<?> type) throws Exception {
        String json = UTF_8.newDecoder().decode(ByteBuffer.wrap(data)).toString();
        return toRecord(parser.parse(json, Object.class), type, 0);
    }

    private static Shape shape(Class<?> type) {
        require(type.isRecord(), type.getName() + " is not a record or another supported type");
        RecordComponent[] components = type.getRecordComponents();
        try {
            Shape shape = new Shape(RowMaker.constructor(type, components), List.of(components));
            shape.components.forEach(component -> component.getAccessor().setAccessible(true));
            return shape;
        } catch (InvalidArgumentException e) {
            throw new Mismatch(e.detail());
        }
    }

    private Object toTree(Object value, int depth) {
        require(depth < MAX_DEPTH, "values are nested more than " + MAX_DEPTH + " deep");
        if (value instanceof Optional<?> optional) {
            return toTree(optional.orElse(null), depth);
        } else if (value instanceof Collection<?> items) {
            return items.stream().map(item -> toTree(item, depth + 1)).toList();
        } else if (value instanceof Enum<?> constant) {
            return constant.name();
        } else if (value instanceof OffsetDateTime time) {
            // Its toString omits zero seconds, which RFC 3339 requires.
            return DateTimeFormatter.ISO_OFFSET_DATE_TIME.format(time);
        } else if (value instanceof BigDecimal decimal) {
            return decimal.toPlainString();
        } else if (value == null || value instanceof Number || value instanceof Boolean) {
            return value;
        } else if (SCALARS.containsKey(value.getClass())) {
            return value.toString();
        }
        // An idempotent retry needs the same order, which Map.of changes with each process.
        Map<String, Object> object = new TreeMap<>();
        Map<?, ?> members = value instanceof Map<?, ?> map ? map : members(value);
        members.forEach((name, member) -> object.put((String) name, toTree(member, depth + 1)));
        return object;
    }

    private Map<String, Object> members(Object value) {
        Shape shape = shapes.computeIfAbsent(value.getClass(), RecordFormat::shape);
        Map<String, Object> members = new LinkedHashMap<>();
        for (RecordComponent component : shape.components) {
            try {
                members.put(component.getName(), component.getAccessor().invoke(value));
            } catch (ReflectiveOperationException e) {
                throw new Mismatch(component.getName() + ": the accessor failed");
            }
        }
        return members;
    }

    private Object fromTree(Object node, Type type, int depth) {
        require(depth < MAX_DEPTH, "values are nested more than " + MAX_DEPTH + " deep");
        Class<?> raw = (Class<?>) (type instanceof ParameterizedType p ? p.getRawType() : type);
        if (raw == Optional.class) {
            return Optional.ofNullable(node).map(item -> fromTree(item, argument(type, 0), depth));
        }
        require(node != null, "the value is missing or null, but not declared as Optional");
        if (SCALARS.containsKey(raw)) {
            return SCALARS.get(raw).apply(node);
        } else if (raw.isEnum()) {
            return constant(raw, node);
        } else if (raw == List.class || raw == Set.class) {
            List<?> nodes = (List<?>) node;
            var items = nodes.stream().map(n -> fromTree(n, argument(type, 0), depth + 1)).toList();
            return raw == List.class
                    ? items
                    : Collections.unmodifiableSet(new LinkedHashSet<>(items));
        } else if (raw == Map.class && argument(type, 0).equals(String.class)) {
            Map<Object, Object> members = new LinkedHashMap<>((Map<?, ?>) node);
            members.replaceAll((name, member) -> fromTree(member, argument(type, 1), depth + 1));
            return Collections.unmodifiableMap(members);
        }
        return toRecord(node, raw, depth);
    }

    private Object toRecord(Object node, Class<?> type, int depth) {
        Shape shape = shapes.computeIfAbsent(type, RecordFormat::shape);
        if (!(node instanceof Map<?, ?> object)) {
            throw new Mismatch("the value is not a JSON object");
        }
        Object[] values = new Object[shape.components.size()];
        for (int i = 0; i < values.length; i++) {
            RecordComponent component = shape.components.get(i);
            Object member = object.get(component.getName());
            try {
                values[i] = fromTree(member, component.getGenericType(), depth + 1);
            } catch (RuntimeException e) {
                throw new Mismatch(component.getName() + ": " + Mismatch.describe(e));
            }
        }
        try {
            return shape.constructor.newInstance(values);
        } catch (ReflectiveOperationException e) {
            throw new Mismatch("the constructor of " + type.getName() + " failed");
        }
    }

    private static Type argument(Type type, int index) {
        return ((ParameterizedType) type).getActualTypeArguments()[index];
    }

    private static Object constant(Class<?> type, Object name) {
        for (Object constant : type.getEnumConstants()) {
            if (((Enum<?>) constant).name().equals(name)) {
                return constant;
            }
        }
        throw new Mismatch("the value is not a constant of " + type.getName());
    }

    private static long integer(Object node) {
        boolean rounded = node instanceof Double number && Math.abs(number) >= 0x1p53;
        require(node instanceof Number && !rounded, "the value is not an exact integer");
        return new BigDecimal(node.toString()).longValueExact();
    }

    private static double finite(Object node) {
        double number = ((Number) node).doubleValue();
        require(Double.isFinite(number), "the value is not a finite number");
        return number;
    }

    private static UUID uuid(String text) {
        UUID id = UUID.fromString(text);
        require(id.toString().equalsIgnoreCase(text), "the value is not a UUID");
        return id;
    }

    private static void require(boolean condition, String problem) {
        if (!condition) {
            throw new Mismatch(problem);
        }
    }
}

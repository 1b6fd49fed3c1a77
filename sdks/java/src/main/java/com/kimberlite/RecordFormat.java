package com.kimberlite;

import static com.kimberlite.Mismatch.require;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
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
    private record Shape(
            Constructor<?> constructor,
            List<RecordComponent> components,
            Set<String> excluded,
            Set<String> nullable,
            Map<String, Object> defaults,
            FieldNames names) {}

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
                    Map.entry(UUID.class, node -> Text.uuid((String) node)),
                    Map.entry(byte[].class, node -> Base64.getDecoder().decode((String) node)),
                    Map.entry(Duration.class, node -> Times.duration((String) node)),
                    Map.entry(LocalTime.class, node -> LocalTime.parse((String) node)),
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
        return printer.print(toTree(value, 0)).getBytes(UTF_8);
    }

    @Override
    public Object read(byte[] data, Class<?> type) throws Exception {
        String json = UTF_8.newDecoder().decode(ByteBuffer.wrap(data)).toString();
        return toRecord(parser.parse(json, Object.class), type, 0);
    }

    private Shape shape(Class<?> type) {
        require(type.isRecord(), type.getName() + " is not a record or another supported type");
        RecordComponent[] components = type.getRecordComponents();
        Set<String> stored = new HashSet<>();
        Set<String> excluded = new HashSet<>();
        Set<String> nullable = new HashSet<>();
        Map<String, Object> defaults = new HashMap<>();
        try {
            Constructor<?> constructor = RowMaker.constructor(type, components);
            for (RecordComponent component : components) {
                component.getAccessor().setAccessible(true);
                Field field = type.getDeclaredField(component.getName());
                (excludes(type, field) ? excluded : stored).add(field.getName());
                if (!field.getType().isPrimitive()
                        && (Declarations.isNullable(field)
                                || Declarations.isNullable(component.getAccessor()))) {
                    nullable.add(field.getName());
                }
                if (Exclusions.attribute(field, "JsonProperty", "defaultValue")
                                instanceof String text
                        && !text.isEmpty()) {
                    defaults.put(
                            field.getName(),
                            Declarations.defaultTree(text, field.getType(), parser));
                }
            }
            FieldNames names = new FieldNames(stored, excluded);
            return new Shape(constructor, List.of(components), excluded, nullable, defaults, names);
        } catch (InvalidArgumentException e) {
            throw new Mismatch(e.detail());
        } catch (NoSuchFieldException e) {
            throw Mismatch.of(e);
        }
    }

    /** Converts each item, and adds its index to the path of a failure. */
    private static List<Object> each(Collection<?> items, Function<Object, Object> convert) {
        List<Object> converted = new ArrayList<>(items.size());
        try {
            items.forEach(item -> converted.add(convert.apply(item)));
        } catch (RuntimeException e) {
            throw Mismatch.of(e).in(converted.size());
        }
        return Collections.unmodifiableList(converted);
    }

    private static Map<String, Object> each(
            Map<?, ?> members, Map<String, Object> converted, Function<Object, Object> convert) {
        try {
            members.forEach((key, member) -> converted.put((String) key, convert.apply(member)));
        } catch (RuntimeException e) {
            throw Mismatch.of(e).in(Mismatch.ENTRY);
        }
        return Collections.unmodifiableMap(converted);
    }

    private Object toTree(Object value, int depth) {
        require(depth < MAX_DEPTH, "values are nested more than " + MAX_DEPTH + " deep");
        if (value instanceof Optional<?> optional) {
            return toTree(optional.orElse(null), depth);
        } else if (value instanceof Collection<?> items) {
            return each(items, item -> toTree(item, depth + 1));
        } else if (value instanceof Map<?, ?> map) {
            // An idempotent retry needs the same order, which Map.of changes with each process.
            Map<String, Object> sorted = new TreeMap<>();
            map.keySet().forEach(key -> Text.check((String) key, "a key"));
            return each(map, sorted, member -> toTree(member, depth + 1));
        } else if (value instanceof String text) {
            return Text.check(text, "the string");
        } else if (value instanceof Double) {
            return finite(value);
        } else if (value instanceof byte[] bytes) {
            return Base64.getEncoder().encodeToString(bytes);
        } else if (value instanceof Duration duration) {
            return Times.iso(duration);
        } else if (value instanceof LocalTime time) {
            return DateTimeFormatter.ISO_LOCAL_TIME.format(time);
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
        return members(value, depth);
    }

    private Map<String, Object> members(Object value, int depth) {
        Shape shape = shapes.computeIfAbsent(value.getClass(), this::shape);
        Map<String, Object> members = new TreeMap<>();
        for (RecordComponent component : shape.components) {
            String name = component.getName();
            try {
                if (!shape.excluded.contains(name)) {
                    members.put(name, toTree(component.getAccessor().invoke(value), depth + 1));
                }
            } catch (ReflectiveOperationException | RuntimeException e) {
                throw Mismatch.of(e).in(name);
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
        require(node != null, "the value is missing or null, but not Optional or @Nullable");
        if (SCALARS.containsKey(raw)) {
            return SCALARS.get(raw).apply(node);
        } else if (raw.isEnum()) {
            return constant(raw, node);
        } else if (raw == List.class || raw == Set.class) {
            var items = each((List<?>) node, item -> fromTree(item, argument(type, 0), depth + 1));
            return raw == List.class
                    ? items
                    : Collections.unmodifiableSet(new LinkedHashSet<>(items));
        } else if (raw == Map.class && argument(type, 0).equals(String.class)) {
            return each(
                    (Map<?, ?>) node,
                    new LinkedHashMap<>(),
                    member -> fromTree(member, argument(type, 1), depth + 1));
        }
        return toRecord(node, raw, depth);
    }

    private Object toRecord(Object node, Class<?> type, int depth) {
        Shape shape = shapes.computeIfAbsent(type, this::shape);
        if (!(node instanceof Map<?, ?> object)) {
            throw new Mismatch("the value is not a JSON object");
        }
        Map<String, String> keys = new HashMap<>();
        shape.names.match(object.keySet()).forEach((key, name) -> keys.put(name, key));
        Object[] values = new Object[shape.components.size()];
        for (int i = 0; i < values.length; i++) {
            RecordComponent component = shape.components.get(i);
            String name = component.getName();
            String key = keys.getOrDefault(name, name);
            Object member = object.containsKey(key) ? object.get(key) : shape.defaults.get(name);
            try {
                // Earlier versions stored excluded components, and their events keep the values.
                values[i] =
                        member == null
                                        && (shape.excluded.contains(name)
                                                || shape.nullable.contains(name))
                                ? absent(component.getType())
                                : fromTree(member, component.getGenericType(), depth + 1);
            } catch (RuntimeException e) {
                throw Mismatch.of(e).in(name);
            }
        }
        try {
            return shape.constructor.newInstance(values);
        } catch (ReflectiveOperationException e) {
            throw new Mismatch("the constructor of " + type.getName() + " failed");
        }
    }

    /** Returns the value of a component that is not stored: empty, null, zero or false. */
    private static Object absent(Class<?> type) {
        return type == Optional.class ? Optional.empty() : Declarations.zero(type);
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
        if (node instanceof Integer || node instanceof Long) {
            return ((Number) node).longValue();
        }
        boolean rounded = node instanceof Double number && Math.abs(number) >= 0x1p53;
        require(node instanceof Number && !rounded, "the value is not an exact integer");
        return new BigDecimal(node.toString()).longValueExact();
    }

    private static double finite(Object node) {
        double number = ((Number) node).doubleValue();
        require(Double.isFinite(number), "the value is not a finite number");
        return number;
    }
}

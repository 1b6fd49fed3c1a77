package com.kimberlite;

import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.IntStream;

/**
 * Compares a value with its decoded copy, field by field. An application's {@code equals} would not
 * do: it can be missing, compare only an id, or include fields that are excluded on purpose.
 */
final class RoundTrip {
    private enum Kind {
        SCALAR,
        OBJECT,
        OPTIONAL,
        ARRAY,
        SEQUENCE,
        SET,
        MAP,
        ENTRY
    }

    /** How the instances of a class are compared; a SCALAR is compared with {@code equals}. */
    private record Layout(Kind kind, List<Field> fields) {}

    private static final Set<Kind> EXACT = Set.of(Kind.SCALAR, Kind.OBJECT, Kind.ARRAY);
    private static final int MAX_DEPTH = 500;

    /** The number of values that contribute to the hash of a set's element, at most. */
    private static final int HASH_BUDGET = 4096;

    private final EventFormat format;
    private final Map<Class<?>, Layout> layouts = new ConcurrentHashMap<>();

    RoundTrip(EventFormat format) {
        this.format = format;
    }

    /** Throws a {@link Mismatch} with the path of the first difference, if there is one. */
    void check(Object written, Object read) {
        Mismatch difference = compare(written, read, new IdentityHashMap<>(4), 0);
        if (difference != null) {
            throw difference;
        }
    }

    private Layout layout(Object value) {
        Layout known = layouts.get(value.getClass());
        return known != null
                ? known
                : layouts.computeIfAbsent(value.getClass(), c -> analyze(value));
    }

    private Layout analyze(Object value) {
        List<Field> fields = new ArrayList<>();
        Class<?> base = value.getClass();
        for (; !isLibraryBase(base); base = base.getSuperclass()) {
            for (Field field : base.getDeclaredFields()) {
                if (isState(field) && !format.excludes(value.getClass(), field)) {
                    fields.add(field);
                }
            }
        }
        Kind kind = containerKind(value);
        if (kind != null) {
            // A subclass of ArrayList adds data; the fields of Guava's lists only implement them.
            boolean addsData = base != Object.class && !Modifier.isAbstract(base.getModifiers());
            return new Layout(kind, addsData && isOpen(fields) ? fields : List.of());
        }
        return !hasState(base) && isOpen(fields)
                ? new Layout(Kind.OBJECT, fields)
                : new Layout(Kind.SCALAR, List.of());
    }

    /** The fields of these classes are closed to reflection, or hold caches. */
    private static boolean isLibraryBase(Class<?> type) {
        return type.getName().startsWith("java.")
                || type.getName().equals("com.google.protobuf.AbstractMessageLite");
    }

    private static boolean isOpen(List<Field> fields) {
        return fields.stream().allMatch(Field::trySetAccessible);
    }

    private static boolean hasState(Class<?> type) {
        return type != null
                && (Arrays.stream(type.getDeclaredFields()).anyMatch(RoundTrip::isState)
                        || hasState(type.getSuperclass()));
    }

    private static boolean isState(Field field) {
        return !Modifier.isStatic(field.getModifiers()) && !field.isSynthetic();
    }

    private static Kind containerKind(Object value) {
        if (value instanceof Collection) {
            return value instanceof Set ? Kind.SET : Kind.SEQUENCE;
        } else if (value instanceof Map) {
            return Kind.MAP;
        } else if (value instanceof Map.Entry) {
            return Kind.ENTRY;
        } else if (value instanceof Optional) {
            return Kind.OPTIONAL;
        }
        return value.getClass().isArray() ? Kind.ARRAY : null;
    }

    private Object[] parts(Object value, Layout layout) {
        return switch (layout.kind) {
            case SCALAR -> new Object[0];
            case OBJECT -> fieldValues(value, layout.fields);
            case OPTIONAL -> new Object[] {((Optional<?>) value).orElse(null)};
            case SEQUENCE, SET -> ((Collection<?>) value).toArray();
            case MAP -> ((Map<?, ?>) value).entrySet().toArray();
            case ENTRY -> {
                Map.Entry<?, ?> entry = (Map.Entry<?, ?>) value;
                yield new Object[] {entry.getKey(), entry.getValue()};
            }
            case ARRAY ->
                    IntStream.range(0, Array.getLength(value))
                            .mapToObj(i -> Array.get(value, i))
                            .toArray();
        };
    }

    private static Object[] fieldValues(Object value, List<Field> fields) {
        Object[] values = new Object[fields.size()];
        try {
            for (int i = 0; i < values.length; i++) {
                values[i] = fields.get(i).get(value);
            }
        } catch (IllegalAccessException e) {
            throw Mismatch.of(e);
        }
        return values;
    }

    /** Returns the first difference, or null. {@code seen} holds the pairs that need no visit. */
    @SuppressWarnings("ReferenceEquality") // A cycle returns to the same object.
    private Mismatch compare(Object written, Object read, Map<Object, Object> seen, int depth) {
        if (written == null || read == null) {
            return written == null && read == null ? null : changed();
        }
        Layout layout = layout(written);
        if (written.getClass() != read.getClass()) {
            // The implementation of a collection is not part of its value.
            boolean isExact = EXACT.contains(layout.kind) || !layout.fields.isEmpty();
            if (isExact || layout.kind != layout(read).kind) {
                String names = written.getClass().getName() + " as " + read.getClass().getName();
                return new Mismatch("the format reads back " + names);
            }
        }
        if (layout.kind == Kind.SCALAR) {
            return scalar(written).equals(scalar(read)) ? null : unequal(written.getClass());
        } else if (written instanceof byte[] bytes) {
            return Arrays.equals(bytes, (byte[]) read) ? null : changed();
        } else if (depth > 0 && seen.put(written, read) == read) {
            return null;
        }
        Mismatch.require(depth < MAX_DEPTH, "values are nested more than " + MAX_DEPTH + " deep");
        Mismatch difference = compareParts(layout, written, read, seen, depth + 1);
        if (difference == null && layout.kind != Kind.OBJECT && !layout.fields.isEmpty()) {
            Layout added = new Layout(Kind.OBJECT, layout.fields);
            difference = compareParts(added, written, read, seen, depth + 1);
        }
        if (difference != null) {
            seen.remove(written);
        }
        return difference;
    }

    private Mismatch compareParts(
            Layout layout, Object written, Object read, Map<Object, Object> seen, int depth) {
        Object[] before = parts(written, layout);
        Object[] after = parts(read, layout);
        if (before.length != after.length) {
            return changed();
        } else if (layout.kind == Kind.SET || layout.kind == Kind.MAP) {
            return compareUnordered(before, after, seen, depth);
        }
        for (int i = 0; i < before.length; i++) {
            Mismatch difference = compare(before[i], after[i], seen, depth);
            if (difference != null) {
                return switch (layout.kind) {
                    case OBJECT -> difference.in(layout.fields.get(i).getName());
                    case OPTIONAL, ENTRY -> difference;
                    default -> difference.in(i);
                };
            }
        }
        return null;
    }

    private Mismatch compareUnordered(
            Object[] before, Object[] after, Map<Object, Object> seen, int depth) {
        Map<Integer, List<Object>> unmatched = new HashMap<>();
        for (Object item : after) {
            unmatched.computeIfAbsent(hash(item, HASH_BUDGET), h -> new ArrayList<>()).add(item);
        }
        for (Object item : before) {
            List<Object> candidates = unmatched.getOrDefault(hash(item, HASH_BUDGET), List.of());
            Mismatch deepest = null;
            int i = candidates.size() - 1;
            for (; i >= 0; i--) {
                Mismatch difference = compare(item, candidates.get(i), seen, depth);
                if (difference == null) {
                    break;
                }
                // An entry whose key only has the same hash differs in that key, not in a field.
                if (deepest == null || difference.isDeeperThan(deepest)) {
                    deepest = difference;
                }
            }
            if (i < 0) {
                return (deepest == null ? changed() : deepest).in(Mismatch.ENTRY);
            }
            candidates.remove(i);
        }
        return null;
    }

    /** Returns the same number for values that compare as equal. The budget ends any cycle. */
    private int hash(Object value, int budget) {
        if (value instanceof Map.Entry<?, ?> entry) {
            return hash(entry.getKey(), budget / 2);
        } else if (value == null || layout(value).kind == Kind.SCALAR) {
            return Objects.hashCode(scalar(value));
        } else if (budget == 0) {
            return 0;
        }
        Layout layout = layout(value);
        Object[] parts = parts(value, layout);
        int factor = layout.kind == Kind.SET || layout.kind == Kind.MAP ? 1 : 31;
        int hash = parts.length;
        for (Object part : parts) {
            hash = factor * hash + hash(part, budget / (parts.length + 1));
        }
        return hash;
    }

    /** 1E+3 is stored as 1000, which has the same digits. */
    private static Object scalar(Object value) {
        return value instanceof BigDecimal decimal
                ? List.of(decimal.stripTrailingZeros(), Math.max(decimal.scale(), 0))
                : value;
    }

    private static Mismatch unequal(Class<?> type) {
        boolean isOpen =
                type.getModule().isOpen(type.getPackageName(), RoundTrip.class.getModule());
        return isOpen || isLibraryBase(type)
                ? changed()
                : new Mismatch(
                        "the format reads back a value that is not equal; to compare its fields,"
                                + " open "
                                + type.getPackageName()
                                + " to com.kimberlite.client");
    }

    private static Mismatch changed() {
        return new Mismatch("the format reads back a different value");
    }
}

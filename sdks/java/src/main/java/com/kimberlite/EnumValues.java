package com.kimberlite;

import static java.lang.Boolean.TRUE;

import java.lang.reflect.AccessibleObject;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.Stream;

/**
 * The values under which events store an enum's constants: their names, or what Jackson's
 * {@code @JsonValue} or {@code @JsonProperty} gives them.
 */
final class EnumValues {
    private static final ClassValue<EnumValues> ALL =
            new ClassValue<>() {
                @Override
                protected EnumValues computeValue(Class<?> type) {
                    return new EnumValues(type);
                }
            };

    private final Map<Object, Object> stored = new HashMap<>();
    private final Map<Object, Object> constants = new HashMap<>();

    private EnumValues(Class<?> type) {
        AccessibleObject source =
                Stream.of(type.getDeclaredMethods(), type.getMethods(), type.getDeclaredFields())
                        .<AccessibleObject>flatMap(Stream::of)
                        .filter(m -> TRUE.equals(Exclusions.attribute(m, "JsonValue", "value")))
                        .findFirst()
                        .orElse(null);
        for (Object constant : type.getEnumConstants()) {
            Object value = annotated((Enum<?>) constant, source);
            stored.put(constant, value);
            constants.put(value, constant);
            constants.putIfAbsent(((Enum<?>) constant).name(), constant);
        }
    }

    static EnumValues of(Class<?> type) {
        return ALL.get(type);
    }

    private static Object annotated(Enum<?> constant, AccessibleObject source) {
        Object value;
        try {
            if (source == null) {
                Field field = constant.getDeclaringClass().getDeclaredField(constant.name());
                value = Exclusions.attribute(field, "JsonProperty", "value");
                return value == null || value.equals("") ? constant.name() : value;
            }
            source.trySetAccessible();
            value =
                    source instanceof Method m
                            ? m.invoke(constant)
                            : ((Field) source).get(constant);
        } catch (ReflectiveOperationException e) {
            throw new InvalidArgumentException(
                    "the @JsonValue of "
                            + constant.getDeclaringClass().getName()
                            + " cannot be read; open its package to com.kimberlite.client");
        }
        if (value instanceof Number number && number.doubleValue() == number.longValue()) {
            return number.longValue();
        }
        return value instanceof Number || value instanceof Boolean ? value : String.valueOf(value);
    }

    /** Returns the value that Jackson stores, as SQL has it. */
    Object stored(Enum<?> constant) {
        return stored.get(constant);
    }

    /** Returns the constant with this stored value or else this name, or null. */
    Object constant(Object value) {
        return constants.get(value);
    }
}

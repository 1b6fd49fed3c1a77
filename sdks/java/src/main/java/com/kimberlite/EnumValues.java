package com.kimberlite;

import static java.lang.Boolean.TRUE;

import java.lang.annotation.Annotation;
import java.lang.reflect.AccessibleObject;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Field;
import java.lang.reflect.GenericArrayType;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.stream.Stream;

/**
 * The values under which events store an enum's constants: what the formats of the process's codecs
 * write, or else their names, or what Jackson's {@code @JsonValue} or {@code @JsonProperty} gives
 * them.
 */
final class EnumValues {
    private static final ClassValue<EnumValues> ALL =
            new ClassValue<>() {
                @Override
                protected EnumValues computeValue(Class<?> type) {
                    return new EnumValues(type);
                }
            };

    /** The annotations whose effect only a serializer knows. */
    private static final Set<String> CUSTOM =
            Set.of("JsonSerialize", "EnumNaming", "JsonFormat", "JsonAdapter", "SerializedName");

    private final Class<?> type;

    /** The value of each constant by the annotations; null if only a serializer knows them. */
    private final Map<Object, Object> declared;

    /** For each distinct format of a codec, the value of each constant. */
    private final Set<Map<Object, Object>> written = new CopyOnWriteArraySet<>();

    /** The constant for each value; null if several have it. It is replaced, never changed. */
    private volatile Map<Object, Object> constants;

    private EnumValues(Class<?> type) {
        this.type = type;
        boolean isCustom =
                Stream.concat(
                                Stream.<AnnotatedElement>of(type),
                                Stream.of(type.getFields()).filter(Field::isEnumConstant))
                        .flatMap(element -> Stream.of(element.getAnnotations()))
                        .map(Annotation::annotationType)
                        .anyMatch(annotation -> CUSTOM.contains(annotation.getSimpleName()));
        declared = isCustom ? null : declaredValues(type);
        constants = findConstants();
    }

    private static Map<Object, Object> declaredValues(Class<?> type) {
        AccessibleObject source =
                Stream.of(type.getDeclaredMethods(), type.getMethods(), type.getDeclaredFields())
                        .<AccessibleObject>flatMap(Stream::of)
                        .filter(m -> TRUE.equals(Exclusions.attribute(m, "JsonValue", "value")))
                        .findFirst()
                        .orElse(null);
        Map<Object, Object> values = new HashMap<>();
        for (Object constant : type.getEnumConstants()) {
            values.put(constant, annotated((Enum<?>) constant, source));
        }
        return values;
    }

    /** Records what a format writes for the enums in an event's class. */
    static void note(EventFormat format, Class<?> event) {
        note(format, event, new HashSet<>());
    }

    private static void note(EventFormat format, Type type, Set<Type> seen) {
        if (type == null || !seen.add(type)) {
            return;
        }
        Stream<? extends Type> parts = Stream.empty();
        if (type instanceof ParameterizedType generic) {
            Stream<Type> arguments = Stream.of(generic.getActualTypeArguments());
            parts = Stream.concat(Stream.of(generic.getRawType()), arguments);
        } else if (type instanceof WildcardType wildcard) {
            parts = Stream.of(wildcard.getUpperBounds());
        } else if (type instanceof GenericArrayType array) {
            parts = Stream.of(array.getGenericComponentType());
        } else if (type instanceof Class<?> plain && plain.isEnum()) {
            noteEnum(format, plain);
        } else if (type instanceof Class<?> plain && plain.isArray()) {
            parts = Stream.of(plain.getComponentType());
        } else if (type instanceof Class<?> plain && !plain.getName().startsWith("java.")) {
            Class<?>[] variants = plain.isSealed() ? plain.getPermittedSubclasses() : null;
            parts =
                    Stream.concat(
                            Declarations.fields(plain).map(Field::getGenericType),
                            Stream.ofNullable(variants).flatMap(Stream::of));
        }
        parts.forEach(part -> note(format, part, seen));
    }

    private static void noteEnum(EventFormat format, Class<?> type) {
        Map<Object, Object> values = new HashMap<>();
        try {
            for (Object constant : type.getEnumConstants()) {
                Object value =
                        format instanceof RecordFormat
                                ? ((Enum<?>) constant).name()
                                : format.read(format.write(constant), Object.class);
                if (value instanceof String
                        || value instanceof Number
                        || value instanceof Boolean) {
                    values.put(constant, forSql(value));
                }
            }
            of(type).add(values);
        } catch (Exception e) {
            // A format only has to support whole events, and encoding reports a type that it lacks.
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
        return forSql(value);
    }

    private static Object forSql(Object value) {
        if (value instanceof Number number && number.doubleValue() == number.longValue()) {
            return number.longValue();
        }
        return value instanceof Number || value instanceof Boolean ? value : String.valueOf(value);
    }

    private List<Map<Object, Object>> notations() {
        if (written.isEmpty()) {
            return declared == null ? List.of() : List.of(declared);
        }
        return List.copyOf(written);
    }

    /**
     * Returns the values that stand for a constant. All but the first are strings.
     *
     * @throws InvalidArgumentException if they are unknown or ambiguous
     */
    List<Object> stored(Enum<?> constant) {
        Set<Object> values = new LinkedHashSet<>();
        notations().stream()
                .map(notation -> notation.get(constant))
                .filter(Objects::nonNull)
                .sorted((a, b) -> Boolean.compare(a instanceof String, b instanceof String))
                .forEach(values::add);
        boolean isAmbiguous =
                values.stream().skip(1).anyMatch(value -> !(value instanceof String))
                        || values.stream().anyMatch(value -> !constant.equals(constant(value)));
        if (values.isEmpty() || isAmbiguous) {
            throw new InvalidArgumentException(
                    String.format(
                            "a parameter is a %s, %s. Pass the string or number that the events"
                                    + " have",
                            type.getName(),
                            isAmbiguous
                                    ? "whose stored value is ambiguous"
                                    : "which has its own serializer and is in no EventCodec"));
        }
        // The name may be the stored value of another constant.
        if (constant.equals(constant(constant.name()))) {
            values.add(constant.name());
        }
        return List.copyOf(values);
    }

    /** Returns the only constant with this stored value or else this name, or null. */
    Object constant(Object value) {
        return constants.get(value);
    }

    private synchronized void add(Map<Object, Object> notation) {
        if (written.add(notation)) {
            constants = findConstants();
        }
    }

    private Map<Object, Object> findConstants() {
        Map<Object, Object> found = new HashMap<>();
        for (Map<Object, Object> notation : notations()) {
            notation.forEach(
                    (constant, value) -> {
                        boolean isShared = !constant.equals(found.getOrDefault(value, constant));
                        found.put(value, isShared ? null : constant);
                    });
        }
        for (Object constant : type.getEnumConstants()) {
            String name = ((Enum<?>) constant).name();
            if (!found.containsKey(name)) {
                found.put(name, constant);
            }
        }
        return found;
    }
}

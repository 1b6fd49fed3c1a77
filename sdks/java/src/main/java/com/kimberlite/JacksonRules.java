package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.function.Predicate;

/**
 * The rules of the stored format for every version of Jackson, together with {@link ObjectKeys}.
 * They use only the annotations, which Jackson 2 and 3 share.
 */
final class JacksonRules {
    /**
     * How a mapper writes a class.
     *
     * @param keys the key of each property with a getter or field, by its name in the class
     * @param marked the members that are ignored or write-only
     */
    record Description(
            Map<String, String> keys,
            List<String> marked,
            JsonIgnoreProperties.Value ignored,
            JsonIncludeProperties.Value included) {}

    /** A step in the path of a failure: a key, or else an index. */
    record Step(Object owner, String key, int index) {}

    /** The kinds of JSON values, among which no value is coerced. */
    enum Kind {
        STRING,
        NUMBER,
        BOOLEAN,
        OBJECT,
        OTHER;

        /** Converts a JsonToken, whose constants have the same names in both versions. */
        static Kind of(Enum<?> token) {
            return switch (token.name()) {
                case "VALUE_STRING" -> STRING;
                case "VALUE_NUMBER_INT", "VALUE_NUMBER_FLOAT" -> NUMBER;
                case "VALUE_TRUE", "VALUE_FALSE" -> BOOLEAN;
                // After reading a type id, Jackson has already passed the start of the object.
                case "START_OBJECT", "FIELD_NAME", "PROPERTY_NAME", "END_OBJECT" -> OBJECT;
                default -> OTHER;
            };
        }
    }

    static final JsonFormat.Value AS_STRING = JsonFormat.Value.forShape(JsonFormat.Shape.STRING);

    /** Each level buffers its content, so this limit keeps time and memory linear. */
    private static final int MAX_DEPTH = 64;

    /** A value of each type that Jackson would coerce, to find out how the mapper writes it. */
    private static final List<Object> SAMPLES =
            List.of(
                    "",
                    true,
                    (byte) 0,
                    (short) 0,
                    0,
                    0L,
                    0f,
                    0d,
                    Duration.ZERO,
                    Instant.EPOCH,
                    LocalDate.EPOCH,
                    OffsetDateTime.MIN);

    private final Predicate<Class<?>> isIgnoredType;
    private final Function<Class<?>, Description> describe;

    /** The keys of all classes that were read. */
    private final Set<String> keys = ConcurrentHashMap.newKeySet();

    JacksonRules(Predicate<Class<?>> isIgnoredType, Function<Class<?>, Description> describe) {
        this.isIgnoredType = isIgnoredType;
        this.describe = describe;
    }

    ObjectKeys keys(ObjectKeys.Shape shape, EventFormat.JsonParser parser) {
        shape.properties().forEach(property -> keys.add(property.key()));
        return new ObjectKeys(shape, this, parser);
    }

    /** Returns a value of a type that Jackson's own deserializer would coerce, or else null. */
    static Object sample(Class<?> type, Object deserializer) {
        String name = deserializer.getClass().getName();
        if (!name.startsWith("com.fasterxml.") && !name.startsWith("tools.jackson.")) {
            return null;
        } else if (type.isEnum()) {
            return type.getEnumConstants().length == 0 ? null : type.getEnumConstants()[0];
        }
        return SAMPLES.stream()
                .filter(sample -> sample.getClass() == Declarations.box(type))
                .findFirst()
                .orElse(null);
    }

    /** Returns whether a token starts a member. The buffer of unwrapped keys ends with null. */
    static boolean continues(Enum<?> token) {
        return token != null && !token.name().startsWith("END_");
    }

    /** Returns whether a deserializer is for {@code @JsonFormat(shape = ARRAY)}. */
    static boolean readsArrays(Object deserializer) {
        return deserializer.getClass().getSimpleName().startsWith("BeanAsArray");
    }

    /**
     * Accepts only the kind of JSON value that the mapper writes for a type.
     *
     * @param expected null if the property has a format or serializer of its own
     * @return the format's own parser for the value's text, or null to use the mapper's
     */
    static Function<String, Object> scalar(Class<?> type, Kind expected, Enum<?> token) {
        if (expected != null && expected != Kind.of(token)) {
            throw new Mismatch("the JSON type is wrong for " + type.getSimpleName());
        }
        return expected == Kind.STRING && type == Duration.class ? Times::duration : null;
    }

    /** Returns the depth of an object, given that of the enclosing one or null. */
    static int depthWithin(Object outer) {
        int depth = outer == null ? 1 : (Integer) outer + 1;
        Mismatch.require(depth <= MAX_DEPTH, "values are nested more than " + MAX_DEPTH + " deep");
        return depth;
    }

    static Object event(Object value) {
        Mismatch.require(value != null, "the value is null");
        return value;
    }

    /** Returns whether the mapper omits a field because of an annotation, a mix-in or transient. */
    boolean excludes(Class<?> type, Field field) {
        if (isIgnoredType.test(field.getType())) {
            return true;
        }
        Description bean = describe.apply(type);
        String key = bean.keys.get(field.getName());
        if (key != null) {
            return isFiltered(bean, key);
        }
        return Modifier.isTransient(field.getModifiers())
                || isFiltered(bean, field.getName())
                || bean.marked.stream().anyMatch(member -> Exclusions.accesses(member, field));
    }

    /** Returns whether a class's list of ignored or included properties omits a property. */
    private static boolean isFiltered(Description bean, String key) {
        Set<String> only = bean.included == null ? null : bean.included.getIncluded();
        return (bean.ignored != null && bean.ignored.findIgnoredForSerialization().contains(key))
                || (only != null && !only.contains(key));
    }

    /**
     * Keeps the path of a failure. Jackson's messages and the keys of maps are event data.
     *
     * @param unsupported the class whose definition the mapper rejected, or null
     */
    Mismatch withoutData(Exception failure, Class<?> unsupported, List<Step> path) {
        Mismatch mismatch = Mismatch.of(failure.getCause() == null ? failure : failure.getCause());
        if (unsupported != null) {
            mismatch =
                    new Mismatch(
                            "the mapper does not support "
                                    + unsupported.getName()
                                    + "; it may need a module, a creator or @JsonTypeInfo");
        }
        for (int i = path.size() - 1; i >= 0; i--) {
            Step step = path.get(i);
            if (step.key == null) {
                mismatch = mismatch.in(step.index);
            } else {
                mismatch = mismatch.in(isProperty(step) ? step.key : Mismatch.ENTRY);
            }
        }
        return mismatch;
    }

    private boolean isProperty(Step step) {
        if (step.owner == null || step.owner instanceof Map) {
            return false;
        }
        Class<?> owner = step.owner instanceof Class<?> type ? type : step.owner.getClass();
        return keys.contains(step.key) || describe.apply(owner).keys.containsValue(step.key);
    }
}

package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonInclude.Include;
import com.fasterxml.jackson.annotation.JsonTypeInfo;

import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalDouble;
import java.util.OptionalInt;
import java.util.OptionalLong;
import java.util.Set;
import java.util.stream.Stream;

/**
 * The keys of a class that a mapper reads. A key may be missing if its field is nullable, has a
 * declared default, or is one that the mapper omits.
 */
final class ObjectKeys {
    /**
     * How a mapper reads a class.
     *
     * @param type the class, and not its builder
     * @param instantiator the class of the Jackson component that creates the objects
     * @param positions the key of each element if the class is stored as an array, or null
     * @param ignored keys that the mapper skips
     * @param typeInfo null unless the class has a type id, which Jackson removes from the keys
     * @param delegates whether a creator takes the whole object, and so checks the keys itself
     * @param isReadOnly whether the mapper would write no keys at all
     */
    record Shape(
            Class<?> type,
            Class<?> instantiator,
            List<Property> properties,
            List<String> positions,
            Set<String> ignored,
            JsonTypeInfo typeInfo,
            boolean delegates,
            boolean isReadOnly) {}

    /**
     * A property that a mapper reads.
     *
     * @param name its name in the class
     * @param target the field, setter or creator that receives the value; can be null
     * @param parameter its index among the creator's parameters, or -1
     * @param isSupplied whether the mapper has the value from elsewhere, such as by injection
     * @param writer null if the mapper does not write the property
     */
    record Property(
            String key,
            String name,
            Class<?> type,
            List<String> aliases,
            boolean isIgnored,
            boolean isSupplied,
            Member target,
            int parameter,
            String defaultValue,
            Writer writer) {}

    /**
     * How a mapper writes a property.
     *
     * @param source its getter or field
     * @param isOptional whether its type is Optional or similar
     * @param inclusions the values of {@code @JsonInclude} for the class and the property
     */
    record Writer(
            Member source,
            boolean isOptional,
            boolean omitsNull,
            List<JsonInclude.Value> inclusions) {}

    /** A property whose key may be missing only if the object has an initializer for it. */
    private record Assigned(Property property, Field field, Method getter) {}

    private static final String MISSING =
            "the value is missing or null, but the field is not nullable and has no default";

    private static final Map<Class<?>, Object> EMPTY =
            Map.of(
                    Optional.class, Optional.empty(),
                    OptionalInt.class, OptionalInt.empty(),
                    OptionalLong.class, OptionalLong.empty(),
                    OptionalDouble.class, OptionalDouble.empty());

    /** The key of each element if the class is stored as an array, and otherwise null. */
    final List<String> positions;

    /** Null unless Jackson's Kotlin module creates the objects. */
    private final KotlinElements elements;

    private final FieldNames names;
    private final Map<String, String> aliases = new HashMap<>();
    private final Map<String, Object> defaults = new LinkedHashMap<>();
    private final Map<String, Assigned> assigned = new LinkedHashMap<>();
    private final List<String> required = new ArrayList<>();
    private final Map<String, Field> optionals = new HashMap<>();
    private final Set<String> primitives = new HashSet<>();

    ObjectKeys(Shape shape, JacksonRules rules, EventFormat.JsonParser parser) {
        positions = shape.positions;
        KotlinDeclarations kotlin = KotlinDeclarations.of(shape.instantiator);
        elements = kotlin == null ? null : new KotlinElements(kotlin);
        Set<String> reserved = new HashSet<>(shape.ignored);
        Set<String> stored = new HashSet<>();
        for (Property property : shape.properties) {
            property.aliases.forEach(alias -> aliases.put(alias, property.key));
            Field field = Declarations.field(shape.type, property.name);
            boolean isExcluded =
                    property.writer == null && field != null && rules.excludes(shape.type, field);
            // Under a naming strategy, Jackson 2.19 leaves ignored components settable.
            if (property.isIgnored || (isExcluded && shape.type.isRecord())) {
                reserved.add(property.key);
            } else if (stored.add(property.key)
                    && !isExcluded
                    && !isReadElsewhere(shape, property)
                    && !isOmitted(shape, property, field)) {
                try {
                    classify(shape, property, field, parser);
                } catch (Mismatch e) {
                    throw e.in(property.key);
                }
            }
        }
        reserved.addAll(aliases.keySet());
        names = new FieldNames(stored, reserved);
    }

    private static boolean isReadElsewhere(Shape shape, Property property) {
        return shape.delegates
                || property.isSupplied
                || (shape.typeInfo != null && shape.typeInfo.property().equals(property.key));
    }

    /** Returns whether the mapper can write an object without this key. */
    private static boolean isOmitted(Shape shape, Property property, Field field) {
        Writer writer = property.writer;
        if (writer == null) {
            // A setter or parameter without a field only reads a key of older events.
            return !shape.isReadOnly && (field == null || !property.type.isPrimitive());
        } else if (property.type.isPrimitive()) {
            return writer.inclusions.stream()
                    .map(JsonInclude.Value::getValueInclusion)
                    .anyMatch(value -> value == Include.NON_DEFAULT || value == Include.CUSTOM);
        }
        return writer.omitsNull;
    }

    private void classify(
            Shape shape, Property property, Field field, EventFormat.JsonParser parser) {
        if (property.type.isPrimitive()) {
            primitives.add(property.key);
        }
        if (property.defaultValue != null) {
            Object tree = Declarations.defaultTree(property.defaultValue, property.type, parser);
            defaults.put(property.key, tree);
        } else if (isNullable(property, field) || isOptionalInKotlin(shape, property, field)) {
            if (property.parameter < 0 && field != null && EMPTY.containsKey(field.getType())) {
                optionals.put(property.key, field);
            }
        } else if (property.parameter >= 0) {
            required.add(property.key);
        } else {
            Member source = property.writer == null ? null : property.writer.source;
            Method getter = source instanceof Method method ? method : null;
            assigned.put(property.key, new Assigned(property, field, getter));
        }
    }

    private static boolean isNullable(Property property, Field field) {
        Writer writer = property.writer;
        Object target = property.target;
        if (target instanceof Executable setter) {
            if (setter.getParameterCount() == 0) {
                // The mapper adds to the collection that this getter returns.
                return true;
            }
            target = setter.getParameters()[Math.max(property.parameter, 0)];
        }
        return !property.type.isPrimitive()
                && ((writer != null && writer.isOptional)
                        || Stream.of(target, field, writer == null ? null : writer.source)
                                .filter(Objects::nonNull)
                                .anyMatch(m -> Declarations.isNullable((AnnotatedElement) m)));
    }

    private static boolean isOptionalInKotlin(Shape shape, Property property, Field field) {
        KotlinDeclarations kotlin = KotlinDeclarations.of(shape.instantiator);
        if (kotlin == null) {
            return false;
        } else if (property.parameter >= 0) {
            return property.target instanceof Executable creator
                    && kotlin.isOptional(creator, property.parameter);
        }
        return field != null && kotlin.isOptional(field);
    }

    /**
     * Matches an object's keys with the properties.
     *
     * @param isNull each key, and whether its value is null
     * @throws Mismatch if the key of a creator's parameter is missing
     */
    Match match(Map<String, Boolean> isNull) {
        Set<String> present = new HashSet<>(isNull.keySet());
        aliases.forEach(
                (alias, key) -> {
                    if (isNull.containsKey(alias)) {
                        present.add(key);
                    }
                });
        Map<String, String> renamed = names.match(present);
        present.addAll(renamed.values());
        // A mapper that skips nulls, or reads them as empty, would leave a zero in a primitive.
        isNull.forEach(
                (stored, hasNull) -> {
                    String key = aliases.getOrDefault(stored, renamed.getOrDefault(stored, stored));
                    if (hasNull && primitives.contains(key)) {
                        present.remove(key);
                    }
                });
        for (String key : required) {
            if (!present.contains(key)) {
                throw new Mismatch(MISSING).in(key);
            }
        }
        return new Match(
                renamed,
                without(defaults, present),
                without(assigned, present),
                without(optionals, present));
    }

    /** Returns an object, unless one of its collections has a null that its Kotlin type forbids. */
    Object checkElements(Object object) {
        if (elements != null && object != null) {
            elements.check(object);
        }
        return object;
    }

    private static <V> Map<String, V> without(Map<String, V> all, Set<String> keys) {
        if (keys.containsAll(all.keySet())) {
            return Map.of();
        }
        Map<String, V> rest = new LinkedHashMap<>(all);
        rest.keySet().removeAll(keys);
        return rest;
    }

    /**
     * The changes to make to an object's members before the mapper reads them.
     *
     * @param renamed the property's key for each key in another spelling
     * @param added the JSON trees of the defaults whose keys are missing
     * @param missing the other missing keys, for which the object needs initializers
     * @param optionals the Optional fields whose keys are missing, which Jackson leaves null
     */
    record Match(
            Map<String, String> renamed,
            Map<String, Object> added,
            Map<String, Assigned> missing,
            Map<String, Field> optionals) {
        static final Match EXACT = new Match(Map.of(), Map.of(), Map.of(), Map.of());

        boolean changesMembers() {
            return !renamed.isEmpty() || !added.isEmpty();
        }

        /** Completes an object, and returns it if every missing key has an initializer. */
        Object check(Object object) {
            if (object == null) {
                return null;
            }
            for (Field field : optionals.values()) {
                Declarations.setIfNull(field, object, EMPTY.get(field.getType()));
            }
            for (Assigned key : missing.values()) {
                if (!Declarations.isInitialized(object, key.property.type, key.field, key.getter)) {
                    throw new Mismatch(MISSING).in(key.property.key);
                }
            }
            return object;
        }

        /**
         * Names the missing keys after a builder has failed, as it may on a null.
         *
         * @param path the failure's path, which is empty unless a nested object failed
         */
        void explainFailedCreation(List<?> path) {
            List<String> keys =
                    missing.values().stream()
                            .filter(key -> Declarations.lombokDefault(key.field) == null)
                            .map(key -> key.property.key)
                            .toList();
            if (path.isEmpty() && !keys.isEmpty()) {
                throw new Mismatch("the key is missing, and creating the object failed")
                        .in(String.join(" and ", keys));
            }
        }
    }
}

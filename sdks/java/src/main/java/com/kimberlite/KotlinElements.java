package com.kimberlite;

import com.kimberlite.KotlinDeclarations.KotlinType;

import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Finds a null where a type argument forbids it, as in Kotlin's {@code List<String>} or {@code
 * Pair<String, Int>}. Neither Kotlin nor Jackson checks these, so the null would fail a later use.
 */
final class KotlinElements {
    /** A field whose type has arguments, or is a type parameter. */
    private record Generic(Field field, KotlinType type) {}

    private final KotlinDeclarations kotlin;
    private final Map<Class<?>, List<Generic>> generics = new ConcurrentHashMap<>();

    KotlinElements(KotlinDeclarations kotlin) {
        this.kotlin = kotlin;
    }

    /** Checks an object's fields. Nested objects are checked when they are read. */
    void check(Object object) {
        if (!genericsOf(object.getClass()).isEmpty()) {
            checkFields(object, Map.of(), Collections.newSetFromMap(new IdentityHashMap<>()));
        }
    }

    private List<Generic> genericsOf(Class<?> type) {
        return generics.computeIfAbsent(type, this::findGenerics);
    }

    private List<Generic> findGenerics(Class<?> owner) {
        List<Generic> found = new ArrayList<>();
        for (Field field : Declarations.fields(owner).toList()) {
            KotlinType type = kotlin.typeOf(field);
            boolean isGeneric = type != null && (type.isParameter() || !type.arguments().isEmpty());
            if (isGeneric && field.trySetAccessible()) {
                found.add(new Generic(field, type));
            }
        }
        return found;
    }

    /** The path has the enclosing objects, to which a field can refer back. */
    private void checkFields(Object object, Map<String, KotlinType> arguments, Set<Object> path) {
        if (!path.add(object)) {
            return;
        }
        for (Generic generic : genericsOf(object.getClass())) {
            Object value = Declarations.read(generic.field, object);
            // ObjectKeys and Kotlin itself decide whether a field of a known class may be null.
            if (value == null && !generic.type.isParameter()) {
                continue;
            }
            // A superclass has type parameters of its own.
            boolean isOwn = generic.field.getDeclaringClass() == object.getClass();
            try {
                checkValue(value, resolve(generic.type, isOwn ? arguments : Map.of()), path);
            } catch (Mismatch e) {
                throw e.in(generic.field.getName());
            }
        }
        path.remove(object);
    }

    private static KotlinType resolve(KotlinType type, Map<String, KotlinType> arguments) {
        KotlinType base =
                type.isParameter() ? arguments.getOrDefault(type.name(), KotlinType.UNKNOWN) : type;
        List<KotlinType> resolved =
                type.isParameter()
                        ? base.arguments()
                        : type.arguments().stream().map(each -> resolve(each, arguments)).toList();
        boolean isNullable = type.isNullable() || base.isNullable();
        return new KotlinType(base.name(), false, isNullable, base.parameters(), resolved);
    }

    private void checkValue(Object value, KotlinType type, Set<Object> path) {
        Mismatch.require(
                value != null || type.isNullable(),
                "the value is null, but its Kotlin type is not nullable");
        List<KotlinType> arguments = type.arguments();
        if (value == null || arguments.isEmpty()) {
            return;
        }
        // The type parameters of other classes need not describe their elements.
        boolean isStandard = type.name().startsWith("kotlin.") || type.name().startsWith("java.");
        if (isStandard && value instanceof Map<?, ?> map && arguments.size() == 2) {
            try {
                map.values().forEach(each -> checkValue(each, arguments.get(1), path));
            } catch (Mismatch e) {
                throw e.in(Mismatch.ENTRY);
            }
        } else if (isStandard && value instanceof Iterable<?> elements) {
            checkElements(elements, arguments.get(0), path);
        } else if (value instanceof Object[] elements) {
            checkElements(Arrays.asList(elements), arguments.get(0), path);
        } else if (type.name().equals(value.getClass().getCanonicalName())) {
            Map<String, KotlinType> byName = new HashMap<>();
            for (int i = 0; i < type.parameters().size(); i++) {
                byName.put(type.parameters().get(i), arguments.get(i));
            }
            checkFields(value, byName, path);
        }
    }

    private void checkElements(Iterable<?> elements, KotlinType type, Set<Object> path) {
        int index = 0;
        for (Object element : elements) {
            try {
                checkValue(element, type, path);
            } catch (Mismatch e) {
                throw e.in(index);
            }
            index++;
        }
    }
}

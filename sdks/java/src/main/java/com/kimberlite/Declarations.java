package com.kimberlite;

import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Parameter;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/** Finds out whether a Java field is nullable or has a declared default. */
final class Declarations {
    private Declarations() {}

    /** Accepts the {@code @Nullable} of any library, on a member or on its type. */
    static boolean isNullable(AnnotatedElement member) {
        List<AnnotatedElement> places = new ArrayList<>(List.of(member));
        if (member instanceof Method method) {
            places.add(method.getAnnotatedReturnType());
        } else if (member instanceof Field field) {
            places.add(field.getAnnotatedType());
        } else if (member instanceof Parameter parameter) {
            places.add(parameter.getAnnotatedType());
        }
        return places.stream()
                .flatMap(place -> Stream.of(place.getAnnotations()))
                .map(Annotation::annotationType)
                .anyMatch(type -> type.getSimpleName().equals("Nullable"));
    }

    /** Converts the text of {@code @JsonProperty(defaultValue)} to a JSON tree. */
    static Object defaultTree(String text, Class<?> type, EventFormat.JsonParser parser) {
        Class<?> boxed = box(type);
        boolean isNumber =
                Number.class.isAssignableFrom(boxed) && boxed.getPackageName().equals("java.lang");
        boolean isStructure = type != String.class && text.matches("(?s)[\\[{].*");
        try {
            return isNumber || isStructure || boxed == Boolean.class
                    ? parser.parse(text, Object.class)
                    : text;
        } catch (Exception e) {
            throw new Mismatch("its defaultValue is not JSON");
        }
    }

    /** Returns null, zero or false, which is the value of a field that nothing has assigned. */
    static Object zero(Class<?> type) {
        return Array.get(Array.newInstance(type, 1), 0);
    }

    static Class<?> box(Class<?> type) {
        return type.isPrimitive() ? zero(type).getClass() : type;
    }

    static Stream<Field> fields(Class<?> type) {
        return Stream.<Class<?>>iterate(type, Objects::nonNull, Class::getSuperclass)
                .flatMap(owner -> Stream.of(owner.getDeclaredFields()))
                .filter(field -> !Modifier.isStatic(field.getModifiers()));
    }

    /** Returns the field behind a property, or null. Accessors change its case and drop "is". */
    static Field field(Class<?> type, String property) {
        Stream<Field> similar =
                fields(type)
                        .filter(
                                field ->
                                        field.getName().equalsIgnoreCase(property)
                                                || field.getName()
                                                        .equalsIgnoreCase("is" + property));
        return Stream.concat(fields(type).filter(f -> f.getName().equals(property)), similar)
                .findFirst()
                .orElse(null);
    }

    /** Returns the method that Lombok generates for {@code @Builder.Default}, or null. */
    static Method lombokDefault(Field field) {
        return field == null
                ? null
                : Stream.of(field.getDeclaringClass().getDeclaredMethods())
                        .filter(method -> method.getName().equals("$default$" + field.getName()))
                        .findFirst()
                        .orElse(null);
    }

    /**
     * Returns whether an object gave a property a value although its key was missing. Initializers
     * are invisible to reflection, so an initializer of null, zero or false does not count.
     *
     * @param field the field that is named like the property, or null
     * @param getter the property's getter, or null
     */
    static boolean isInitialized(Object object, Class<?> type, Field field, Method getter) {
        Object shown = getter == null ? null : call(getter, object);
        Object value = null;
        if (field != null) {
            value = field.trySetAccessible() ? read(field, object) : shown;
        } else if (fields(object.getClass()).anyMatch(f -> holds(f, object, shown))) {
            // A getter that computes its result, such as euros from cents, would disguise a zero.
            value = shown;
        }
        Method lombok = lombokDefault(field);
        return (box(type).isInstance(value) && !value.equals(zero(type)) && !isZero(field, value))
                || (lombok != null
                        && lombok.trySetAccessible()
                        && Objects.equals(value, call(lombok, null)));
    }

    private static boolean isZero(Field field, Object value) {
        return field != null && Objects.equals(value, zero(field.getType()));
    }

    private static boolean holds(Field field, Object object, Object value) {
        return field.trySetAccessible()
                && !isZero(field, value)
                && Objects.deepEquals(read(field, object), value);
    }

    static Object read(Field field, Object object) {
        try {
            return field.get(object);
        } catch (IllegalAccessException e) {
            throw Mismatch.of(e);
        }
    }

    /** Assigns a field that nothing has assigned, if its module permits that. */
    static void setIfNull(Field field, Object object, Object value) {
        try {
            if (!field.getDeclaringClass().isRecord()
                    && field.trySetAccessible()
                    && field.get(object) == null) {
                field.set(object, value);
            }
        } catch (IllegalAccessException e) {
            throw Mismatch.of(e);
        }
    }

    /** Returns null if the method fails, as a getter can on a field that was never assigned. */
    private static Object call(Method method, Object object) {
        try {
            return method.invoke(object);
        } catch (ReflectiveOperationException e) {
            return null;
        }
    }
}

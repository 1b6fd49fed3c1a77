package com.kimberlite;

import static java.lang.Boolean.TRUE;

import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Field;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/** Reads Jackson's annotations by name, because the SDK's class loader may not have Jackson. */
final class Exclusions {
    private Exclusions() {}

    /** Returns whether an annotation keeps a field of the class out of its JSON. */
    static boolean isAnnotated(Class<?> type, Field field) {
        return marks(field)
                || TRUE.equals(attribute(field.getType(), "JsonIgnoreType", "value"))
                || withSupertypes(type).anyMatch(owner -> excludes(owner, field));
    }

    /** Returns whether a method's name is that of the field's accessor, getter or setter. */
    static boolean accesses(String method, Field field) {
        String name = field.getName();
        if (method.equals(name) || field.getDeclaringClass().isRecord()) {
            // In a record, a helper such as isPaid() does not stand for the component paid.
            return method.equals(name);
        }
        return Stream.of("get", "is", "set").anyMatch(p -> method.equalsIgnoreCase(p + name));
    }

    private static Stream<Class<?>> withSupertypes(Class<?> type) {
        Stream<Class<?>> parents =
                Stream.concat(Stream.of(type.getSuperclass()), Stream.of(type.getInterfaces()));
        return Stream.concat(
                Stream.of(type),
                parents.filter(Objects::nonNull).flatMap(Exclusions::withSupertypes));
    }

    private static boolean excludes(Class<?> owner, Field field) {
        if (attribute(owner, "JsonIgnoreProperties", "value") instanceof String[] ignored
                && !TRUE.equals(attribute(owner, "JsonIgnoreProperties", "allowGetters"))
                && List.of(ignored).contains(field.getName())) {
            return true;
        }
        return Stream.of(owner.getDeclaredMethods())
                .anyMatch(method -> accesses(method.getName(), field) && marks(method));
    }

    private static boolean marks(AnnotatedElement member) {
        return TRUE.equals(attribute(member, "JsonIgnore", "value"))
                || String.valueOf(attribute(member, "JsonProperty", "access")).equals("WRITE_ONLY");
    }

    /** Returns an annotation's attribute, or null if the element lacks the annotation. */
    static Object attribute(AnnotatedElement element, String annotation, String name) {
        for (Annotation present : element.getAnnotations()) {
            Class<?> type = present.annotationType();
            if (type.getName().equals("com.fasterxml.jackson.annotation." + annotation)) {
                try {
                    return type.getMethod(name).invoke(present);
                } catch (ReflectiveOperationException e) {
                    throw new Mismatch("the annotation " + annotation + " cannot be read");
                }
            }
        }
        return null;
    }
}

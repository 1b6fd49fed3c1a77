package com.kimberlite;

import java.lang.reflect.Constructor;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.List;
import java.util.stream.Stream;

/**
 * Finds nullable types and default values in Kotlin, which only kotlin-reflect can see. Jackson's
 * Kotlin module depends on that library. The SDK does not, and so calls it by name.
 */
final class KotlinDeclarations {
    private static final String MAPPING = "kotlin.reflect.jvm.ReflectJvmMapping";

    /**
     * A Kotlin type.
     *
     * @param name the qualified name of its class, or the name of a type parameter
     * @param parameters the names of the class's type parameters, one for each argument
     */
    record KotlinType(
            String name,
            boolean isParameter,
            boolean isNullable,
            List<String> parameters,
            List<KotlinType> arguments) {
        /** A star projection, or a type that only the caller of a generic class knows. */
        static final KotlinType UNKNOWN = new KotlinType("", false, true, List.of(), List.of());
    }

    private final ClassLoader loader;

    private KotlinDeclarations(ClassLoader loader) {
        this.loader = loader;
    }

    /**
     * Returns null unless Jackson's Kotlin module creates the objects. Without it, a constructor
     * gets zero instead of a parameter's default.
     */
    static KotlinDeclarations of(Class<?> instantiator) {
        return instantiator.getPackageName().endsWith("jackson.module.kotlin")
                ? new KotlinDeclarations(instantiator.getClassLoader())
                : null;
    }

    private static boolean isKotlin(Class<?> type) {
        return Stream.of(type.getDeclaredAnnotations())
                .anyMatch(a -> a.annotationType().getName().equals("kotlin.Metadata"));
    }

    /** Returns whether a parameter of a creator is nullable or has a default. */
    boolean isOptional(Executable creator, int index) {
        Class<?> kind = creator instanceof Method ? Method.class : Constructor.class;
        Object function = convert("getKotlinFunction", kind, creator);
        if (function == null && creator instanceof Constructor) {
            function = withValueClasses(creator);
        }
        if (function == null) {
            return false;
        }
        List<?> parameters =
                ((List<?>) get(function, "KCallable", "getParameters"))
                        .stream().filter(p -> get(p, "KParameter", "getName") != null).toList();
        if (index >= parameters.size()) {
            return false;
        }
        Object parameter = parameters.get(index);
        return (Boolean) get(parameter, "KParameter", "isOptional")
                || (Boolean)
                        get(get(parameter, "KParameter", "getType"), "KType", "isMarkedNullable");
    }

    /** Returns whether a property outside the constructor is nullable or has an initializer. */
    boolean isOptional(Field field) {
        Object property =
                isKotlin(field.getDeclaringClass())
                        ? convert("getKotlinProperty", Field.class, field)
                        : null;
        return property != null && !(Boolean) get(property, "KProperty", "isLateinit");
    }

    /** Returns the type of the property that a field backs, or null if there is none. */
    KotlinType typeOf(Field field) {
        if (!isKotlin(field.getDeclaringClass()) || field.getName().endsWith("$delegate")) {
            return null;
        }
        Object property = convert("getKotlinProperty", Field.class, field);
        return property == null ? null : describe(get(property, "KCallable", "getReturnType"));
    }

    private KotlinType describe(Object type) {
        Object classifier = type == null ? null : get(type, "KType", "getClassifier");
        if (classifier == null) {
            return KotlinType.UNKNOWN;
        }
        // A type that is inferred from Java, such as String!, may be null too.
        boolean isNullable =
                (Boolean) get(type, "KType", "isMarkedNullable") || type.toString().endsWith("!");
        if (load("KTypeParameter").isInstance(classifier)) {
            return new KotlinType(
                    parameterName(classifier), true, isNullable, List.of(), List.of());
        }
        List<?> parameters = (List<?>) get(classifier, "KClass", "getTypeParameters");
        List<?> arguments = (List<?>) get(type, "KType", "getArguments");
        return new KotlinType(
                String.valueOf(get(classifier, "KClass", "getQualifiedName")),
                false,
                isNullable,
                parameters.stream().map(this::parameterName).toList(),
                arguments.stream()
                        .map(argument -> describe(get(argument, "KTypeProjection", "getType")))
                        .toList());
    }

    private String parameterName(Object parameter) {
        return (String) get(parameter, "KTypeParameter", "getName");
    }

    /** Kotlin knows a constructor with a value class by a twin that has one more parameter. */
    private Object withValueClasses(Executable creator) {
        List<Class<?>> types = List.of(creator.getParameterTypes());
        for (Constructor<?> twin : creator.getDeclaringClass().getDeclaredConstructors()) {
            if (twin.isSynthetic()
                    && twin.getParameterCount() == types.size() + 1
                    && List.of(twin.getParameterTypes()).subList(0, types.size()).equals(types)) {
                return convert("getKotlinFunction", Constructor.class, twin);
            }
        }
        return null;
    }

    private Object convert(String method, Class<?> type, Object argument) {
        try {
            return loader.loadClass(MAPPING).getMethod(method, type).invoke(null, argument);
        } catch (ReflectiveOperationException e) {
            throw new Mismatch("kotlin-reflect cannot describe the class");
        }
    }

    private Object get(Object object, String owner, String method) {
        try {
            return load(owner).getMethod(method).invoke(object);
        } catch (ReflectiveOperationException e) {
            throw new Mismatch("kotlin-reflect cannot describe the class");
        }
    }

    private Class<?> load(String name) {
        try {
            return loader.loadClass("kotlin.reflect." + name);
        } catch (ClassNotFoundException e) {
            throw new Mismatch("kotlin-reflect cannot describe the class");
        }
    }
}

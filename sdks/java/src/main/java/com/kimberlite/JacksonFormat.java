package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.AnnotationIntrospector;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.exc.InvalidDefinitionException;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import com.fasterxml.jackson.databind.module.SimpleModule;

import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/**
 * Stores events with the application's own Jackson configuration: its annotations, mix-ins, modules
 * and naming strategy. The application provides {@code jackson-databind} 2.15 or a later 2.x.
 *
 * <pre>{@code
 * new EventCodec<Change>(JacksonFormat.of(mapper)).withType("deposited", Deposited.class)
 * }</pre>
 *
 * <p>As elsewhere in Jackson, {@code java.time} and {@code Optional} need their modules, and a
 * field of a sealed or abstract type needs {@code @JsonTypeInfo} and {@code @JsonSubTypes}. Events
 * are permanent and shared among languages, so the format differs from the mapper in these ways:
 *
 * <ul>
 *   <li>Times and durations are written as ISO 8601 with their offsets and zones, and a BigDecimal
 *       as a string, unless {@code @JsonFormat} or a configuration override gives another shape.
 *   <li>A property without a key of its own name takes one that differs only in case, {@code _} and
 *       {@code -}. Other unknown keys are ignored.
 *   <li>A record component or constructor parameter must have a key, unless it is an Optional, is
 *       annotated {@code @Nullable}, or {@code @JsonInclude} lets the mapper omit it.
 *   <li>Values are not coerced: an integer cannot be read from a fraction, a string or null.
 * </ul>
 *
 * <p>An idempotent retry from another process must write the same bytes. If events contain maps
 * without a stable order, enable {@code ORDER_MAP_ENTRIES_BY_KEYS}.
 */
// A transitive requirement would make every modular program need Jackson to compile.
@SuppressWarnings("exports")
public final class JacksonFormat implements EventFormat {
    private final ObjectMapper mapper;
    private final JacksonReaders readers;

    private JacksonFormat(ObjectMapper original) {
        mapper = original.copy();
        mapper.disable(
                SerializationFeature.WRITE_DATES_AS_TIMESTAMPS,
                SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS,
                SerializationFeature.WRITE_DATES_WITH_CONTEXT_TIME_ZONE,
                SerializationFeature.FAIL_ON_EMPTY_BEANS);
        mapper.disable(
                DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES,
                DeserializationFeature.ACCEPT_FLOAT_AS_INT,
                DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE);
        mapper.enable(
                DeserializationFeature.FAIL_ON_TRAILING_TOKENS,
                DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES,
                DeserializationFeature.WRAP_EXCEPTIONS);
        mapper.enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID);
        mapper.enable(JsonGenerator.Feature.WRITE_BIGDECIMAL_AS_PLAIN);
        if (mapper.configOverride(BigDecimal.class).getFormat() == null) {
            mapper.configOverride(BigDecimal.class)
                    .setFormat(JsonFormat.Value.forShape(JsonFormat.Shape.STRING));
        }
        readers = new JacksonReaders(mapper);
        mapper.registerModule(new SimpleModule().setDeserializerModifier(readers));
    }

    /**
     * Creates a format from a copy of a mapper. The mapper is not modified, and later changes to it
     * have no effect.
     *
     * @param mapper the application's mapper
     * @return the format
     */
    public static JacksonFormat of(ObjectMapper mapper) {
        return new JacksonFormat(Objects.requireNonNull(mapper, "mapper"));
    }

    @Override
    public byte[] write(Object value) throws IOException {
        try {
            return mapper.writeValueAsBytes(value);
        } catch (JsonMappingException e) {
            throw withoutData(e);
        }
    }

    @Override
    public Object read(byte[] data, Class<?> type) throws IOException {
        try {
            Object value = mapper.readValue(data, type);
            Mismatch.require(value != null, "the value is null");
            return value;
        } catch (JsonMappingException e) {
            throw withoutData(e);
        }
    }

    /** Returns whether the mapper omits a field because of an annotation, a mix-in or transient. */
    @Override
    public boolean excludes(Class<?> type, Field field) {
        SerializationConfig config = mapper.getSerializationConfig();
        AnnotationIntrospector annotations = config.getAnnotationIntrospector();
        Boolean ignoredType = config.getConfigOverride(field.getType()).getIsIgnoredType();
        if (ignoredType == null) {
            BeanDescription value = config.introspectClassAnnotations(field.getType());
            ignoredType = annotations.isIgnorableType(value.getClassInfo());
        }
        if (Boolean.TRUE.equals(ignoredType)) {
            return true;
        }
        BeanDescription bean = config.introspect(config.constructType(type));
        AnnotatedClass owner = bean.getClassInfo();
        for (BeanPropertyDefinition property : bean.findProperties()) {
            if (property.couldSerialize() && property.getInternalName().equals(field.getName())) {
                return isFiltered(config, owner, property.getName());
            }
        }
        List<AnnotatedMember> members = new ArrayList<>();
        owner.fields().forEach(members::add);
        owner.memberMethods().forEach(members::add);
        members.removeIf(member -> !Exclusions.accesses(member.getName(), field));
        return Modifier.isTransient(field.getModifiers())
                || isFiltered(config, owner, field.getName())
                || members.stream().anyMatch(member -> isMarked(annotations, member));
    }

    private static boolean isMarked(AnnotationIntrospector annotations, AnnotatedMember member) {
        return annotations.hasIgnoreMarker(member)
                || annotations.findPropertyAccess(member) == JsonProperty.Access.WRITE_ONLY;
    }

    /** Returns whether a class's list of ignored or included properties omits a property. */
    private static boolean isFiltered(
            SerializationConfig config, AnnotatedClass owner, String name) {
        var ignored = config.getDefaultPropertyIgnorals(owner.getRawType(), owner);
        var included = config.getDefaultPropertyInclusions(owner.getRawType(), owner);
        Set<String> only = included == null ? null : included.getIncluded();
        return (ignored != null && ignored.findIgnoredForSerialization().contains(name))
                || (only != null && !only.contains(name));
    }

    /** Keeps the path of a failure. Jackson's messages and the keys of maps are event data. */
    private Mismatch withoutData(JsonMappingException failure) {
        Mismatch mismatch = Mismatch.of(failure.getCause() == null ? failure : failure.getCause());
        if (failure instanceof InvalidDefinitionException invalid && invalid.getType() != null) {
            mismatch =
                    new Mismatch(
                            "the mapper does not support "
                                    + invalid.getType().getRawClass().getName()
                                    + "; it may need a module, a creator or @JsonTypeInfo");
        }
        List<JsonMappingException.Reference> path = failure.getPath();
        for (int i = path.size() - 1; i >= 0; i--) {
            JsonMappingException.Reference step = path.get(i);
            if (step.getFieldName() == null) {
                mismatch = mismatch.in(step.getIndex());
            } else {
                mismatch = mismatch.in(isProperty(step) ? step.getFieldName() : Mismatch.ENTRY);
            }
        }
        return mismatch;
    }

    private boolean isProperty(JsonMappingException.Reference step) {
        Object from = step.getFrom();
        if (from == null || from instanceof Map) {
            return false;
        }
        Class<?> owner = from instanceof Class<?> type ? type : from.getClass();
        return readers.hasProperty(step.getFieldName())
                || mapper
                        .getSerializationConfig()
                        .introspect(mapper.constructType(owner))
                        .findProperties()
                        .stream()
                        .anyMatch(property -> property.getName().equals(step.getFieldName()));
    }
}

package com.kimberlite;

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
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * Stores events with the application's own Jackson configuration: its annotations, mix-ins, modules
 * and naming strategy. The application provides {@code jackson-databind} 2.15 or a later 2.x. For
 * Jackson 3, use {@link Jackson3Format}.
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
 *   <li>A key may be missing only if its field is nullable, has a declared default, or
 *       {@code @JsonInclude} lets the mapper omit it. Nullable fields are an Optional, a Kotlin
 *       type with {@code ?}, and those with a {@code @Nullable} that is retained at run time.
 *       Defaults are Kotlin's, Lombok's {@code @Builder.Default}, {@code @JsonProperty(defaultValue
 *       = "0")}, and an initializer other than null, zero or false. The same holds for the last
 *       elements of a class that is stored as an array.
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
    private final JacksonRules rules = new JacksonRules(this::isIgnoredType, this::describe);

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
                DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES,
                DeserializationFeature.WRAP_EXCEPTIONS);
        // It would also apply where a deserializer asks the parser for one nested value.
        mapper.disable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS);
        mapper.enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID);
        mapper.enable(JsonGenerator.Feature.WRITE_BIGDECIMAL_AS_PLAIN);
        if (mapper.configOverride(BigDecimal.class).getFormat() == null) {
            mapper.configOverride(BigDecimal.class).setFormat(JacksonRules.AS_STRING);
        }
        var readers = new JacksonReaders(mapper, rules);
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
        try (var parser = mapper.createParser(data)) {
            Object value = mapper.readValue(parser, type);
            Mismatch.require(parser.nextToken() == null, "text follows the value");
            return JacksonRules.event(value);
        } catch (JsonMappingException e) {
            throw withoutData(e);
        }
    }

    /** Returns whether the mapper omits a field because of an annotation, a mix-in or transient. */
    @Override
    public boolean excludes(Class<?> type, Field field) {
        return rules.excludes(type, field);
    }

    private boolean isIgnoredType(Class<?> type) {
        SerializationConfig config = mapper.getSerializationConfig();
        Boolean ignored = config.getConfigOverride(type).getIsIgnoredType();
        if (ignored == null) {
            AnnotatedClass owner = config.introspectClassAnnotations(type).getClassInfo();
            ignored = config.getAnnotationIntrospector().isIgnorableType(owner);
        }
        return Boolean.TRUE.equals(ignored);
    }

    private JacksonRules.Description describe(Class<?> type) {
        SerializationConfig config = mapper.getSerializationConfig();
        BeanDescription bean = config.introspect(config.constructType(type));
        AnnotatedClass owner = bean.getClassInfo();
        Map<String, String> keys = new HashMap<>();
        bean.findProperties().stream()
                .filter(BeanPropertyDefinition::couldSerialize)
                .forEach(each -> keys.putIfAbsent(each.getInternalName(), each.getName()));
        List<AnnotatedMember> members = new ArrayList<>();
        owner.fields().forEach(members::add);
        owner.memberMethods().forEach(members::add);
        return new JacksonRules.Description(
                keys,
                members.stream().filter(this::isMarked).map(AnnotatedMember::getName).toList(),
                config.getDefaultPropertyIgnorals(type, owner),
                config.getDefaultPropertyInclusions(type, owner));
    }

    private boolean isMarked(AnnotatedMember member) {
        SerializationConfig config = mapper.getSerializationConfig();
        AnnotationIntrospector annotations = config.getAnnotationIntrospector();
        return annotations.hasIgnoreMarker(member)
                || annotations.findPropertyAccess(member) == JsonProperty.Access.WRITE_ONLY;
    }

    private Mismatch withoutData(JsonMappingException failure) {
        return rules.withoutData(
                failure,
                failure instanceof InvalidDefinitionException invalid && invalid.getType() != null
                        ? invalid.getType().getRawClass()
                        : null,
                failure.getPath().stream()
                        .map(
                                s ->
                                        new JacksonRules.Step(
                                                s.getFrom(), s.getFieldName(), s.getIndex()))
                        .toList());
    }
}

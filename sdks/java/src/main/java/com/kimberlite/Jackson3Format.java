package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonProperty;

import tools.jackson.core.JacksonException;
import tools.jackson.core.StreamWriteFeature;
import tools.jackson.databind.AnnotationIntrospector;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.cfg.MapperBuilder;
import tools.jackson.databind.exc.InvalidDefinitionException;
import tools.jackson.databind.introspect.AnnotatedClass;
import tools.jackson.databind.introspect.AnnotatedMember;
import tools.jackson.databind.introspect.BeanPropertyDefinition;
import tools.jackson.databind.module.SimpleModule;

import java.lang.reflect.Field;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * Stores events like {@link JacksonFormat}, with a mapper of Jackson 3, which Spring Boot 4 uses.
 * The application provides {@code tools.jackson.core:jackson-databind} 3.1 or later, and needs no
 * Jackson 2.
 *
 * <pre>{@code
 * new EventCodec<Change>(Jackson3Format.of(mapper)).withType("deposited", Deposited.class)
 * }</pre>
 *
 * <p>Both formats write the same bytes, so this one reverts the defaults that Jackson 3 changed.
 * Properties keep their declared order, an enum is stored by its name, and {@code getURL} has the
 * key {@code url}. To differ, annotate the class with {@code @JsonPropertyOrder},
 * {@code @JsonValue} or {@code @JsonProperty}.
 */
// A transitive requirement would make every modular program need Jackson to compile.
@SuppressWarnings("exports")
public final class Jackson3Format implements EventFormat {
    private final ObjectMapper mapper;
    private final JacksonRules rules = new JacksonRules(this::isIgnoredType, this::describe);

    private Jackson3Format(ObjectMapper original) {
        MapperBuilder<?, ?> builder = original.rebuild();
        Jackson3Defaults.revert(builder);
        builder.disable(
                DateTimeFeature.WRITE_DATES_AS_TIMESTAMPS,
                DateTimeFeature.WRITE_DURATIONS_AS_TIMESTAMPS,
                DateTimeFeature.WRITE_DATES_WITH_CONTEXT_TIME_ZONE,
                DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE);
        builder.disable(SerializationFeature.FAIL_ON_EMPTY_BEANS);
        builder.disable(
                DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES,
                DeserializationFeature.ACCEPT_FLOAT_AS_INT);
        builder.enable(
                DeserializationFeature.FAIL_ON_TRAILING_TOKENS,
                DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES,
                DeserializationFeature.WRAP_EXCEPTIONS);
        builder.enable(DateTimeFeature.WRITE_DATES_WITH_ZONE_ID);
        builder.enable(StreamWriteFeature.WRITE_BIGDECIMAL_AS_PLAIN);
        Jackson3Defaults.setFormat(builder, BigDecimal.class, JacksonRules.AS_STRING);
        var readers = new Jackson3Readers(this::mapper, rules);
        mapper = builder.addModule(new SimpleModule().setDeserializerModifier(readers)).build();
    }

    private ObjectMapper mapper() {
        return mapper;
    }

    /**
     * Creates a format from a copy of a mapper.
     *
     * @param mapper the application's mapper
     * @return the format
     */
    public static Jackson3Format of(ObjectMapper mapper) {
        return new Jackson3Format(Objects.requireNonNull(mapper, "mapper"));
    }

    @Override
    public byte[] write(Object value) {
        try {
            return mapper.writeValueAsBytes(value);
        } catch (JacksonException e) {
            throw withoutData(e);
        }
    }

    @Override
    public Object read(byte[] data, Class<?> type) {
        try {
            return JacksonRules.event(mapper.readValue(data, type));
        } catch (JacksonException e) {
            throw withoutData(e);
        }
    }

    /** Returns whether the mapper omits a field because of an annotation, a mix-in or transient. */
    @Override
    public boolean excludes(Class<?> type, Field field) {
        return rules.excludes(type, field);
    }

    private boolean isIgnoredType(Class<?> type) {
        SerializationConfig config = mapper.serializationConfig();
        Boolean ignored = config.getConfigOverride(type).getIsIgnoredType();
        if (ignored == null) {
            AnnotatedClass owner =
                    config.classIntrospectorInstance()
                            .introspectClassAnnotations(config.constructType(type));
            ignored = config.getAnnotationIntrospector().isIgnorableType(config, owner);
        }
        return Boolean.TRUE.equals(ignored);
    }

    private JacksonRules.Description describe(Class<?> type) {
        SerializationConfig config = mapper.serializationConfig();
        BeanDescription bean = Jackson3Readers.introspect(config, config.constructType(type));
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
        SerializationConfig config = mapper.serializationConfig();
        AnnotationIntrospector annotations = config.getAnnotationIntrospector();
        return annotations.hasIgnoreMarker(config, member)
                || annotations.findPropertyAccess(config, member) == JsonProperty.Access.WRITE_ONLY;
    }

    private Mismatch withoutData(JacksonException failure) {
        return rules.withoutData(
                failure,
                failure instanceof InvalidDefinitionException invalid && invalid.getType() != null
                        ? invalid.getType().getRawClass()
                        : null,
                failure.getPath().stream()
                        .map(
                                s ->
                                        new JacksonRules.Step(
                                                s.from(), s.getPropertyName(), s.getIndex()))
                        .toList());
    }
}

package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonInclude.Include;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.AnnotationIntrospector;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBase;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.CreatorProperty;
import com.fasterxml.jackson.databind.deser.SettableBeanProperty;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.deser.std.EnumDeserializer;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.ser.BeanPropertyWriter;
import com.fasterxml.jackson.databind.ser.PropertyWriter;
import com.fasterxml.jackson.databind.util.ClassUtil;
import com.fasterxml.jackson.databind.util.TokenBuffer;

import java.io.IOException;
import java.lang.annotation.Annotation;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/** Wraps a mapper's deserializers, which would otherwise guess at missing and mistyped values. */
// Jackson's base classes are Serializable, but this mapper is never serialized.
@SuppressWarnings("serial")
final class JacksonReaders extends BeanDeserializerModifier {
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

    private final ObjectMapper mapper;
    private final Set<String> properties = ConcurrentHashMap.newKeySet();

    JacksonReaders(ObjectMapper mapper) {
        this.mapper = mapper;
    }

    /** Returns whether any class that was read declares a property of this name. */
    boolean hasProperty(String name) {
        return properties.contains(name);
    }

    @Override
    public JsonDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> reader) {
        if (reader instanceof BeanDeserializerBase) {
            return new ObjectReader(reader, bean);
        }
        Class<?> raw = bean.getBeanClass();
        Class<?> type = raw.isPrimitive() ? ClassUtil.wrapperType(raw) : raw;
        return scalar(reader, SAMPLES.stream().filter(sample -> sample.getClass() == type));
    }

    @Override
    public JsonDeserializer<?> modifyEnumDeserializer(
            DeserializationConfig config,
            JavaType type,
            BeanDescription bean,
            JsonDeserializer<?> reader) {
        return reader instanceof EnumDeserializer
                ? scalar(reader, Stream.of(type.getRawClass().getEnumConstants()))
                : reader;
    }

    private JsonDeserializer<?> scalar(JsonDeserializer<?> reader, Stream<?> samples) {
        Object sample = samples.findFirst().orElse(null);
        if (sample == null || !reader.getClass().getName().startsWith("com.fasterxml.")) {
            return reader;
        }
        try (TokenBuffer buffer = new TokenBuffer(mapper, false)) {
            mapper.writeValue(buffer, sample);
            return new ScalarReader(reader, kind(buffer.firstToken()));
        } catch (IOException e) {
            // The mapper lacks this type's module, which its own deserializer reports.
            return reader;
        }
    }

    private static JsonToken kind(JsonToken token) {
        if (token.isNumeric()) {
            return JsonToken.VALUE_NUMBER_INT;
        }
        return token.isBoolean() ? JsonToken.VALUE_TRUE : token;
    }

    /** Accepts only the kind of JSON value that the mapper writes for a type. */
    private static final class ScalarReader extends DelegatingDeserializer {
        /** Null if the property has a format or serializer of its own. */
        private final JsonToken expected;

        ScalarReader(JsonDeserializer<?> reader, JsonToken expected) {
            super(reader);
            this.expected = expected;
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> reader) {
            return new ScalarReader(reader, expected);
        }

        @Override
        public JsonDeserializer<?> createContextual(
                DeserializationContext context, BeanProperty property) throws JsonMappingException {
            JsonDeserializer<?> reader = super.createContextual(context, property);
            AnnotatedMember member = property == null ? null : property.getMember();
            AnnotationIntrospector annotations = context.getAnnotationIntrospector();
            boolean isCustom =
                    member != null
                            && (annotations.findFormat(member) != null
                                    || annotations.findSerializer(member) != null
                                    || annotations.findContentSerializer(member) != null);
            return isCustom ? new ScalarReader(reader.getDelegatee(), null) : reader;
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context)
                throws IOException {
            if (expected != null && expected != kind(parser.currentToken())) {
                throw new Mismatch("the JSON type is wrong for " + handledType().getSimpleName());
            } else if (expected == JsonToken.VALUE_STRING && handledType() == Duration.class) {
                return Times.duration(parser.getText());
            }
            return super.deserialize(parser, context);
        }

        /** An absent primitive is not a null one; ObjectReader decides whether it is required. */
        @Override
        public Object getAbsentValue(DeserializationContext context) throws JsonMappingException {
            Class<?> type = handledType();
            return type.isPrimitive()
                    ? ClassUtil.defaultValue(type)
                    : super.getAbsentValue(context);
        }
    }

    /**
     * The keys of a class.
     *
     * @param aliases the property for each key of a {@code @JsonAlias}
     */
    private record Keys(FieldNames names, Map<String, String> aliases, List<String> required) {}

    /** Renames an object's keys to those of its class, and checks that none is missing. */
    private final class ObjectReader extends DelegatingDeserializer {
        private final BeanDescription bean;

        /** Computed on first use, because Jackson resolves recursive types after wrapping them. */
        private volatile Keys keys;

        ObjectReader(JsonDeserializer<?> reader, BeanDescription bean) {
            super(reader);
            this.bean = bean;
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> reader) {
            return reader instanceof BeanDeserializerBase ? new ObjectReader(reader, bean) : reader;
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context)
                throws IOException {
            // After reading a type id, Jackson has already passed the start of the object.
            JsonToken first = parser.currentToken();
            if (first != JsonToken.START_OBJECT
                    && first != JsonToken.FIELD_NAME
                    && first != JsonToken.END_OBJECT) {
                return super.deserialize(parser, context);
            }
            Keys known = keys;
            if (known == null) {
                known = analyze(context.getConfig());
                keys = known;
            }
            Set<String> present = new HashSet<>();
            JsonParser members = copy(parser, context, Map.of(), present);
            known.aliases.forEach(
                    (alias, name) -> {
                        if (present.contains(alias)) {
                            present.add(name);
                        }
                    });
            Map<String, String> renamed = known.names.match(present);
            members = renamed.isEmpty() ? members : copy(members, context, renamed, present);
            for (String name : known.required) {
                if (!present.contains(name)) {
                    throw new Mismatch("the key is missing, but not optional").in(name);
                }
            }
            int depth = context.getAttribute(Keys.class) instanceof Integer outer ? outer : 0;
            Mismatch.require(
                    depth < MAX_DEPTH, "values are nested more than " + MAX_DEPTH + " deep");
            context.setAttribute(Keys.class, depth + 1);
            try {
                return super.deserialize(members, context);
            } finally {
                context.setAttribute(Keys.class, depth);
            }
        }

        private Keys analyze(DeserializationConfig config) throws JsonMappingException {
            BeanDeserializerBase reader = (BeanDeserializerBase) getDelegatee();
            List<SettableBeanProperty> settable = new ArrayList<>();
            reader.properties().forEachRemaining(settable::add);
            reader.creatorProperties().forEachRemaining(settable::add);
            Set<String> reserved = new HashSet<>(bean.getIgnoredPropertyNames());
            Map<String, String> aliases = new HashMap<>();
            Set<String> names = new HashSet<>();
            for (SettableBeanProperty property : settable) {
                property.findAliases(config)
                        .forEach(a -> aliases.put(a.getSimpleName(), property.getName()));
                (property.isIgnorable() ? reserved : names).add(property.getName());
            }
            reserved.addAll(aliases.keySet());
            properties.addAll(names);
            Map<String, PropertyWriter> written = new HashMap<>();
            mapper.getSerializerProviderInstance()
                    .findValueSerializer(bean.getType())
                    .properties()
                    .forEachRemaining(writer -> written.put(writer.getName(), writer));
            List<String> required = new ArrayList<>();
            for (SettableBeanProperty property : settable) {
                String name = property.getName();
                if (!written.containsKey(name) && bean.getBeanClass().isRecord()) {
                    // Under a naming strategy, Jackson 2.19 leaves ignored components settable.
                    names.remove(name);
                    reserved.add(name);
                } else if (written.get(name) instanceof BeanPropertyWriter writer
                        && property instanceof CreatorProperty
                        && property.getInjectableValueId() == null
                        && !isOptional(config, bean, writer)) {
                    required.add(name);
                }
            }
            return new Keys(new FieldNames(names, reserved), aliases, required);
        }
    }

    /** Buffers the rest of an object under new keys, and returns a parser at the copy's start. */
    private static JsonParser copy(
            JsonParser parser,
            DeserializationContext context,
            Map<String, String> renamed,
            Set<String> keys)
            throws IOException {
        TokenBuffer buffer = context.bufferForInputBuffering(parser);
        buffer.writeStartObject();
        JsonToken token =
                parser.isExpectedStartObjectToken() ? parser.nextToken() : parser.currentToken();
        for (; token == JsonToken.FIELD_NAME; token = parser.nextToken()) {
            String key = renamed.getOrDefault(parser.currentName(), parser.currentName());
            keys.add(key);
            buffer.writeFieldName(key);
            parser.nextToken();
            buffer.copyCurrentStructure(parser);
        }
        buffer.writeEndObject();
        JsonParser copy = buffer.asParser(parser);
        copy.nextToken();
        return copy;
    }

    /** Returns whether a property is declared optional, or the mapper can omit its key. */
    private static boolean isOptional(
            DeserializationConfig config, BeanDescription bean, BeanPropertyWriter writer) {
        JavaType type = writer.getType();
        if (type.isPrimitive()) {
            var ofClass = bean.findPropertyInclusion(config.getDefaultPropertyInclusion());
            return Stream.of(ofClass, writer.findPropertyInclusion(config, bean.getBeanClass()))
                    .map(JsonInclude.Value::getValueInclusion)
                    .anyMatch(
                            include -> include == Include.NON_DEFAULT || include == Include.CUSTOM);
        }
        return type.isReferenceType()
                || writer.willSuppressNulls()
                || writer.isUnwrapping()
                || isNullable(writer.getMember());
    }

    /** Accepts the annotation of any library, on the member or on its type. */
    private static boolean isNullable(AnnotatedMember getter) {
        List<Annotation> all = new ArrayList<>(List.of(getter.getAnnotated().getAnnotations()));
        if (getter.getMember() instanceof Method method) {
            all.addAll(List.of(method.getAnnotatedReturnType().getAnnotations()));
        } else if (getter.getMember() instanceof Field field) {
            all.addAll(List.of(field.getAnnotatedType().getAnnotations()));
        }
        return all.stream().anyMatch(a -> a.annotationType().getSimpleName().equals("Nullable"));
    }
}

package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.kimberlite.JacksonRules.Kind;

import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.databind.AnnotationIntrospector;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.BeanProperty;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.PropertyName;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.deser.BeanDeserializerBuilder;
import tools.jackson.databind.deser.CreatorProperty;
import tools.jackson.databind.deser.SettableBeanProperty;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.bean.BeanDeserializerBase;
import tools.jackson.databind.deser.jdk.EnumDeserializer;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.exc.ValueInstantiationException;
import tools.jackson.databind.introspect.AnnotatedMember;
import tools.jackson.databind.introspect.BeanPropertyDefinition;
import tools.jackson.databind.introspect.ClassIntrospector;
import tools.jackson.databind.ser.BeanPropertyWriter;
import tools.jackson.databind.ser.PropertyWriter;
import tools.jackson.databind.ser.std.ToEmptyObjectSerializer;
import tools.jackson.databind.util.TokenBuffer;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/** Applies {@link JacksonRules} to the deserializers of Jackson 3. */
// Jackson's base classes are Serializable, but this mapper is never serialized.
@SuppressWarnings("serial")
final class Jackson3Readers extends ValueDeserializerModifier {
    /** The mapper is built after its modules. */
    private final Supplier<ObjectMapper> mapper;

    private final JacksonRules rules;

    /** The result type of each builder. */
    private final Map<JavaType, JavaType> built = new ConcurrentHashMap<>();

    Jackson3Readers(Supplier<ObjectMapper> mapper, JacksonRules rules) {
        this.mapper = mapper;
        this.rules = rules;
    }

    @Override
    public BeanDeserializerBuilder updateBuilder(
            DeserializationConfig config,
            BeanDescription.Supplier bean,
            BeanDeserializerBuilder builder) {
        if (builder.getBuildMethod() != null) {
            built.put(bean.getType(), builder.getBuildMethod().getType());
        }
        return builder;
    }

    @Override
    public ValueDeserializer<?> modifyDeserializer(
            DeserializationConfig config,
            BeanDescription.Supplier bean,
            ValueDeserializer<?> reader) {
        return reader instanceof BeanDeserializerBase
                ? new ObjectReader(reader, bean.get())
                : scalar(bean, reader);
    }

    @Override
    public ValueDeserializer<?> modifyEnumDeserializer(
            DeserializationConfig config,
            JavaType type,
            BeanDescription.Supplier bean,
            ValueDeserializer<?> reader) {
        return reader instanceof EnumDeserializer ? scalar(bean, reader) : reader;
    }

    private ValueDeserializer<?> scalar(
            BeanDescription.Supplier bean, ValueDeserializer<?> reader) {
        Object sample = JacksonRules.sample(bean.getBeanClass(), reader);
        if (sample == null) {
            return reader;
        }
        try (TokenBuffer buffer = TokenBuffer.forGeneration()) {
            mapper.get().writeValue(buffer, sample);
            return new ScalarReader(reader, Kind.of(buffer.firstToken()));
        } catch (JacksonException e) {
            // The application's serializer rejects the sample, so the kind is unknown.
            return reader;
        }
    }

    private static final class ScalarReader extends DelegatingDeserializer {
        private final Kind expected;

        ScalarReader(ValueDeserializer<?> reader, Kind expected) {
            super(reader);
            this.expected = expected;
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> reader) {
            return new ScalarReader(reader, expected);
        }

        @Override
        public ValueDeserializer<?> createContextual(
                DeserializationContext context, BeanProperty property) {
            ValueDeserializer<?> reader = super.createContextual(context, property);
            AnnotatedMember member = property == null ? null : property.getMember();
            AnnotationIntrospector annotations = context.getAnnotationIntrospector();
            boolean isCustom =
                    member != null
                            && (annotations.findFormat(context.getConfig(), member) != null
                                    || annotations.findSerializer(context.getConfig(), member)
                                            != null
                                    || annotations.findContentSerializer(
                                                    context.getConfig(), member)
                                            != null);
            return isCustom ? new ScalarReader(reader.getDelegatee(), null) : reader;
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            var own = JacksonRules.scalar(handledType(), expected, parser.currentToken());
            return own == null ? super.deserialize(parser, context) : own.apply(parser.getString());
        }

        /** An absent primitive is not a null one; ObjectKeys decides whether it is required. */
        @Override
        public Object getAbsentValue(DeserializationContext context) {
            Class<?> type = handledType();
            return type.isPrimitive() ? Declarations.zero(type) : super.getAbsentValue(context);
        }
    }

    private final class ObjectReader extends DelegatingDeserializer {
        private final BeanDescription bean;

        /** Computed on first use, because Jackson resolves recursive types after wrapping them. */
        private volatile ObjectKeys keys;

        ObjectReader(ValueDeserializer<?> reader, BeanDescription bean) {
            super(reader);
            this.bean = bean;
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> reader) {
            return reader instanceof BeanDeserializerBase ? new ObjectReader(reader, bean) : reader;
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            if (Kind.of(parser.currentToken()) != Kind.OBJECT) {
                return super.deserialize(parser, context);
            } else if (keys == null) {
                keys =
                        rules.keys(
                                shape(bean, (BeanDeserializerBase) _delegatee),
                                mapper.get()::readValue);
            }
            Set<String> present = new HashSet<>();
            JsonParser members = copy(parser, context, ObjectKeys.Match.EXACT, present);
            ObjectKeys.Match match = keys.match(present);
            members = match.changesMembers() ? copy(members, context, match, present) : members;
            Object outer = context.getAttribute(ObjectKeys.class);
            context.setAttribute(ObjectKeys.class, JacksonRules.depthWithin(outer));
            try {
                return match.check(super.deserialize(members, context));
            } catch (ValueInstantiationException e) {
                match.explainFailedCreation(e.getPath());
                throw e;
            } finally {
                context.setAttribute(ObjectKeys.class, outer);
            }
        }
    }

    /** Buffers the rest of an object with a match's changes, and returns a parser at its start. */
    private JsonParser copy(
            JsonParser parser,
            DeserializationContext context,
            ObjectKeys.Match match,
            Set<String> keys) {
        TokenBuffer buffer = context.bufferForInputBuffering(parser);
        buffer.writeStartObject();
        JsonToken token =
                parser.isExpectedStartObjectToken() ? parser.nextToken() : parser.currentToken();
        for (; token == JsonToken.PROPERTY_NAME; token = parser.nextToken()) {
            String key = parser.currentName();
            keys.add(key);
            buffer.writeName(match.renamed().getOrDefault(key, key));
            parser.nextToken();
            buffer.copyCurrentStructure(parser);
        }
        for (Map.Entry<String, Object> added : match.added().entrySet()) {
            buffer.writeName(added.getKey());
            mapper.get().writeValue(buffer, added.getValue());
        }
        buffer.writeEndObject();
        return buffer.asParserOnFirstToken(context, parser);
    }

    static BeanDescription introspect(SerializationConfig config, JavaType type) {
        ClassIntrospector classes = config.classIntrospectorInstance();
        return classes.introspectForSerialization(type, classes.introspectClassAnnotations(type));
    }

    private ObjectKeys.Shape shape(BeanDescription bean, BeanDeserializerBase reader) {
        JavaType type = built.getOrDefault(bean.getType(), bean.getType());
        ValueSerializer<?> serializer =
                mapper.get()._serializationContext().findValueSerializer(type);
        Map<String, PropertyWriter> writers = new HashMap<>();
        serializer.properties().forEachRemaining(writer -> writers.put(writer.getName(), writer));
        BeanDescription written = introspect(mapper.get().serializationConfig(), type);
        List<SettableBeanProperty> settable = new ArrayList<>();
        reader.creatorProperties().forEachRemaining(settable::add);
        reader.properties().forEachRemaining(settable::add);
        return new ObjectKeys.Shape(
                type.getRawClass(),
                reader.getValueInstantiator().getClass(),
                settable.stream().map(each -> property(each, bean, writers, written)).toList(),
                bean.getIgnoredPropertyNames(),
                written.getClassAnnotations().get(JsonTypeInfo.class),
                reader.getValueInstantiator().canCreateUsingDelegate(),
                serializer instanceof ToEmptyObjectSerializer);
    }

    private ObjectKeys.Property property(
            SettableBeanProperty property,
            BeanDescription bean,
            Map<String, PropertyWriter> writers,
            BeanDescription written) {
        DeserializationConfig config = mapper.get().deserializationConfig();
        AnnotatedMember target = property.getMember();
        // The key can differ from the definition's, by the prefix of @JsonUnwrapped.
        var definition =
                bean.findProperties().stream()
                        .filter(each -> target != null && target.equals(each.getMutator()))
                        .findFirst();
        String key = definition.map(BeanPropertyDefinition::getName).orElse(property.getName());
        ObjectKeys.Writer writer = null;
        if (writers.get(key) instanceof BeanPropertyWriter found) {
            var ofClass = written.findPropertyInclusion(config.getDefaultPropertyInclusion());
            writer =
                    new ObjectKeys.Writer(
                            found.getMember().getMember(),
                            found.getType().isReferenceType(),
                            found.willSuppressNulls() || found.isUnwrapping(),
                            List.of(
                                    ofClass,
                                    found.findPropertyInclusion(config, written.getBeanClass())));
        }
        return new ObjectKeys.Property(
                property.getName(),
                definition.map(BeanPropertyDefinition::getInternalName).orElse(key),
                property.getType().getRawClass(),
                property.findAliases(config).stream().map(PropertyName::getSimpleName).toList(),
                property.isIgnorable(),
                target == null
                        || property.getInjectableValueId() != null
                        || target.hasAnnotation(JsonBackReference.class),
                target == null ? null : target.getMember(),
                property instanceof CreatorProperty ? property.getCreatorIndex() : -1,
                property.getMetadata().getDefaultValue(),
                writer);
    }
}

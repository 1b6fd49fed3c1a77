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
import tools.jackson.databind.deser.impl.ObjectIdValueProperty;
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
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/** Applies {@link JacksonRules} to the deserializers of Jackson 3. */
// Jackson's base classes are Serializable, but this mapper is never serialized.
@SuppressWarnings("serial")
final class Jackson3Readers extends ValueDeserializerModifier {
    /** The mapper is built after its modules. */
    private final Supplier<ObjectMapper> mapper;

    private final JacksonRules rules;

    /** Only these know the order of a class's properties, and the result type of a builder. */
    private final Map<JavaType, BeanDeserializerBuilder> builders = new ConcurrentHashMap<>();

    Jackson3Readers(Supplier<ObjectMapper> mapper, JacksonRules rules) {
        this.mapper = mapper;
        this.rules = rules;
    }

    @Override
    public BeanDeserializerBuilder updateBuilder(
            DeserializationConfig config,
            BeanDescription.Supplier bean,
            BeanDeserializerBuilder builder) {
        builders.put(bean.getType(), builder);
        return builder;
    }

    @Override
    public ValueDeserializer<?> modifyDeserializer(
            DeserializationConfig config,
            BeanDescription.Supplier bean,
            ValueDeserializer<?> reader) {
        return reader instanceof BeanDeserializerBase
                ? new ObjectReader(reader, bean.get(), null)
                : scalar(bean, reader);
    }

    @Override
    public ValueDeserializer<?> modifyEnumDeserializer(
            DeserializationConfig config,
            JavaType type,
            BeanDescription.Supplier bean,
            ValueDeserializer<?> reader) {
        if (!(reader instanceof EnumDeserializer)) {
            return reader;
        }
        ValueDeserializer<?> checked = scalar(bean, reader);
        boolean hasJsonValue = bean.get().findJsonValueAccessor() != null;
        return hasJsonValue ? checked : new Jackson3Ordinals.Reader(checked);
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

        /**
         * Jackson's reader if the class is stored as an array, and otherwise null. It would accept
         * short arrays, so the elements get keys and are read as an object.
         */
        private final BeanDeserializerBase array;

        /** Computed on first use, because Jackson resolves recursive types after wrapping them. */
        private volatile ObjectKeys keys;

        ObjectReader(
                ValueDeserializer<?> reader, BeanDescription bean, BeanDeserializerBase array) {
            super(reader);
            this.bean = bean;
            this.array = array;
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> reader) {
            if (!(reader instanceof BeanDeserializerBase next)) {
                return reader;
            }
            return JacksonRules.readsArrays(next) && !delegates(next)
                    ? new ObjectReader(_delegatee, bean, next)
                    : new ObjectReader(next, bean, array);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            return deserialize(parser, context, null);
        }

        /** Reads a new object or, for {@code @JsonMerge}, into an existing one. */
        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context, Object into) {
            if (array != null) {
                Mismatch.require(parser.isExpectedStartArrayToken(), "the value is not an array");
            } else if (Kind.of(parser.currentToken()) != Kind.OBJECT) {
                return read(parser, context, into);
            }
            if (keys == null) {
                var reader = array == null ? (BeanDeserializerBase) _delegatee : array;
                keys = rules.keys(shape(bean, reader, positions()), mapper.get()::readValue);
            }
            Map<String, Boolean> isNull = new HashMap<>();
            JsonParser members =
                    copy(parser, context, keys.positions, ObjectKeys.Match.EXACT, isNull);
            ObjectKeys.Match match = keys.match(isNull);
            if (match.changesMembers()) {
                members = copy(members, context, null, match, isNull);
            }
            Object outer = context.getAttribute(ObjectKeys.class);
            context.setAttribute(ObjectKeys.class, JacksonRules.depthWithin(outer));
            try {
                return keys.checkElements(match.check(read(members, context, into)));
            } catch (ValueInstantiationException e) {
                match.explainFailedCreation(e.getPath());
                throw e;
            } finally {
                context.setAttribute(ObjectKeys.class, outer);
            }
        }

        /** Returns the key of each element of the array, or null for an object. */
        private List<String> positions() {
            if (array == null) {
                return null;
            }
            // The enclosing property can ignore some of the class's properties.
            List<String> ignored = names(((BeanDeserializerBase) _delegatee).properties());
            ignored.removeAll(names(array.properties()));
            List<String> positions = names(builders.get(bean.getType()).getProperties());
            positions.removeAll(ignored);
            return positions;
        }

        private Object read(JsonParser parser, DeserializationContext context, Object into) {
            return into == null
                    ? super.deserialize(parser, context)
                    : super.deserialize(parser, context, into);
        }
    }

    private static boolean delegates(BeanDeserializerBase reader) {
        var creator = reader.getValueInstantiator();
        return creator.canCreateUsingDelegate() || creator.canCreateUsingArrayDelegate();
    }

    private static List<String> names(Iterator<SettableBeanProperty> properties) {
        List<String> names = new ArrayList<>();
        properties.forEachRemaining(property -> names.add(property.getName()));
        return names;
    }

    /**
     * Buffers the rest of an object with a match's changes, and returns a parser at its start.
     *
     * @param positions the keys with which to convert an array to an object, or null
     * @param isNull receives each key, and whether its value is null
     */
    private JsonParser copy(
            JsonParser parser,
            DeserializationContext context,
            List<String> positions,
            ObjectKeys.Match match,
            Map<String, Boolean> isNull) {
        TokenBuffer buffer = context.bufferForInputBuffering(parser);
        buffer.writeStartObject();
        if (positions != null || parser.isExpectedStartObjectToken()) {
            parser.nextToken();
        }
        for (int i = 0; JacksonRules.continues(parser.currentToken()); i++, parser.nextToken()) {
            if (positions != null && i >= positions.size()) {
                parser.skipChildren();
                continue;
            }
            String key = positions == null ? parser.currentName() : positions.get(i);
            JsonToken value = positions == null ? parser.nextToken() : parser.currentToken();
            isNull.put(key, value == JsonToken.VALUE_NULL);
            buffer.writeName(match.renamed().getOrDefault(key, key));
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

    private ObjectKeys.Shape shape(
            BeanDescription bean, BeanDeserializerBase reader, List<String> positions) {
        BeanDeserializerBuilder builder = builders.get(bean.getType());
        AnnotatedMember build = builder == null ? null : builder.getBuildMethod();
        JavaType type = build == null ? bean.getType() : build.getType();
        ValueSerializer<?> serializer =
                mapper.get()._serializationContext().findValueSerializer(type);
        Map<String, PropertyWriter> writers = new HashMap<>();
        serializer.properties().forEachRemaining(writer -> writers.put(writer.getName(), writer));
        BeanDescription written = introspect(mapper.get().serializationConfig(), type);
        List<SettableBeanProperty> settable = new ArrayList<>();
        reader.creatorProperties().forEachRemaining(settable::add);
        if (builder != null) {
            builder.getProperties()
                    .forEachRemaining(
                            each -> {
                                if (isReadSeparately(each, reader)) {
                                    settable.add(each);
                                }
                            });
        }
        reader.properties().forEachRemaining(settable::add);
        return new ObjectKeys.Shape(
                type.getRawClass(),
                reader.getValueInstantiator().getClass(),
                settable.stream().map(each -> property(each, bean, writers, written)).toList(),
                positions,
                bean.getIgnoredPropertyNames(),
                written.getClassAnnotations().get(JsonTypeInfo.class),
                reader.getValueInstantiator().canCreateUsingDelegate(),
                serializer instanceof ToEmptyObjectSerializer);
    }

    /** The reader's own list lacks a value with an external type id, and hides the object's id. */
    private static boolean isReadSeparately(
            SettableBeanProperty property, BeanDeserializerBase reader) {
        var types = property.getValueTypeDeserializer();
        return (types != null && types.getTypeInclusion() == JsonTypeInfo.As.EXTERNAL_PROPERTY)
                || reader.findProperty(property.getFullName()) instanceof ObjectIdValueProperty;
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

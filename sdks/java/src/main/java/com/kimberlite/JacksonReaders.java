package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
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
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyName;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBase;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBuilder;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.CreatorProperty;
import com.fasterxml.jackson.databind.deser.SettableBeanProperty;
import com.fasterxml.jackson.databind.deser.impl.ObjectIdValueProperty;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.deser.std.EnumDeserializer;
import com.fasterxml.jackson.databind.exc.ValueInstantiationException;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import com.fasterxml.jackson.databind.ser.BeanPropertyWriter;
import com.fasterxml.jackson.databind.ser.PropertyWriter;
import com.fasterxml.jackson.databind.ser.std.ToEmptyObjectSerializer;
import com.fasterxml.jackson.databind.util.NameTransformer;
import com.fasterxml.jackson.databind.util.TokenBuffer;
import com.kimberlite.JacksonRules.Kind;

import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Applies {@link JacksonRules} to the deserializers of Jackson 2. */
// Jackson's base classes are Serializable, but this mapper is never serialized.
@SuppressWarnings("serial")
final class JacksonReaders extends BeanDeserializerModifier {
    private final ObjectMapper mapper;
    private final JacksonRules rules;

    /** Only these know the order of a class's properties, and the result type of a builder. */
    private final Map<JavaType, BeanDeserializerBuilder> builders = new ConcurrentHashMap<>();

    JacksonReaders(ObjectMapper mapper, JacksonRules rules) {
        this.mapper = mapper;
        this.rules = rules;
    }

    @Override
    public BeanDeserializerBuilder updateBuilder(
            DeserializationConfig config, BeanDescription bean, BeanDeserializerBuilder builder) {
        builders.put(bean.getType(), builder);
        return builder;
    }

    @Override
    public JsonDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> reader) {
        return reader instanceof BeanDeserializerBase
                ? new ObjectReader(reader, bean, null)
                : scalar(bean, reader);
    }

    @Override
    public JsonDeserializer<?> modifyEnumDeserializer(
            DeserializationConfig config,
            JavaType type,
            BeanDescription bean,
            JsonDeserializer<?> reader) {
        return reader instanceof EnumDeserializer ? scalar(bean, reader) : reader;
    }

    private JsonDeserializer<?> scalar(BeanDescription bean, JsonDeserializer<?> reader) {
        Object sample = JacksonRules.sample(bean.getBeanClass(), reader);
        if (sample == null) {
            return reader;
        }
        try (TokenBuffer buffer = new TokenBuffer(mapper, false)) {
            mapper.writeValue(buffer, sample);
            return new ScalarReader(reader, Kind.of(buffer.firstToken()));
        } catch (IOException e) {
            // The mapper lacks this type's module, which its own deserializer reports.
            return reader;
        }
    }

    private static final class ScalarReader extends DelegatingDeserializer {
        private final Kind expected;

        ScalarReader(JsonDeserializer<?> reader, Kind expected) {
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
            var own = JacksonRules.scalar(handledType(), expected, parser.currentToken());
            return own == null ? super.deserialize(parser, context) : own.apply(parser.getText());
        }

        /** An absent primitive is not a null one; ObjectKeys decides whether it is required. */
        @Override
        public Object getAbsentValue(DeserializationContext context) throws JsonMappingException {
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

        ObjectReader(JsonDeserializer<?> reader, BeanDescription bean, BeanDeserializerBase array) {
            super(reader);
            this.bean = bean;
            this.array = array;
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> reader) {
            if (!(reader instanceof BeanDeserializerBase next)) {
                return reader;
            }
            return JacksonRules.readsArrays(next) && !delegates(next)
                    ? new ObjectReader(_delegatee, bean, next)
                    : new ObjectReader(next, bean, array);
        }

        /** Jackson 2.15 does not forward this call. */
        @Override
        @SuppressWarnings("ReferenceEquality") // Jackson returns the same reader if unchanged.
        public JsonDeserializer<Object> unwrappingDeserializer(NameTransformer names) {
            JsonDeserializer<?> reader = _delegatee.unwrappingDeserializer(names);
            return reader == _delegatee ? this : new ObjectReader(reader, bean, null);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context)
                throws IOException {
            return deserialize(parser, context, null);
        }

        /** Reads a new object or, for {@code @JsonMerge}, into an existing one. */
        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context, Object into)
                throws IOException {
            if (array != null) {
                Mismatch.require(parser.isExpectedStartArrayToken(), "the value is not an array");
            } else if (Kind.of(parser.currentToken()) != Kind.OBJECT) {
                return read(parser, context, into);
            }
            if (keys == null) {
                var reader = array == null ? (BeanDeserializerBase) _delegatee : array;
                keys = rules.keys(shape(bean, reader, positions()), mapper::readValue);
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

        private Object read(JsonParser parser, DeserializationContext context, Object into)
                throws IOException {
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
            Map<String, Boolean> isNull)
            throws IOException {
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
            buffer.writeFieldName(match.renamed().getOrDefault(key, key));
            buffer.copyCurrentStructure(parser);
        }
        for (Map.Entry<String, Object> added : match.added().entrySet()) {
            buffer.writeFieldName(added.getKey());
            mapper.writeValue(buffer, added.getValue());
        }
        buffer.writeEndObject();
        JsonParser copy = buffer.asParser(parser);
        copy.nextToken();
        return copy;
    }

    private ObjectKeys.Shape shape(
            BeanDescription bean, BeanDeserializerBase reader, List<String> positions)
            throws JsonMappingException {
        BeanDeserializerBuilder builder = builders.get(bean.getType());
        AnnotatedMember build = builder == null ? null : builder.getBuildMethod();
        JavaType type = build == null ? bean.getType() : build.getType();
        JsonSerializer<?> serializer =
                mapper.getSerializerProviderInstance().findValueSerializer(type);
        Map<String, PropertyWriter> writers = new HashMap<>();
        serializer.properties().forEachRemaining(writer -> writers.put(writer.getName(), writer));
        BeanDescription written = mapper.getSerializationConfig().introspect(type);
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
        DeserializationConfig config = mapper.getDeserializationConfig();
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

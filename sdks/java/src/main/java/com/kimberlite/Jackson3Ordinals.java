package com.kimberlite;

import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.databind.BeanProperty;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.jsonFormatVisitors.JsonFormatVisitorWrapper;
import tools.jackson.databind.jsonFormatVisitors.JsonIntegerFormatVisitor;
import tools.jackson.databind.ser.jdk.EnumSerializer;
import tools.jackson.databind.ser.std.StdScalarSerializer;

/**
 * Stores an enum with a numeric shape by its ordinal, as Jackson 2 does. Jackson 3.3 prefers the
 * value of the constant's {@code @JsonProperty}, so it could read a stored ordinal as another
 * constant.
 */
final class Jackson3Ordinals {
    private Jackson3Ordinals() {}

    /** Writes the ordinal wherever Jackson's serializer has a numeric shape. */
    static final class Writer extends StdScalarSerializer<Enum<?>> {
        private final EnumSerializer standard;
        private final boolean isNumeric;

        Writer(EnumSerializer standard) {
            this(standard, false);
        }

        private Writer(EnumSerializer standard, boolean isNumeric) {
            super(standard.handledType(), false);
            this.standard = standard;
            this.isNumeric = isNumeric;
        }

        @Override
        public ValueSerializer<?> createContextual(
                SerializationContext context, BeanProperty property) {
            var contextual = (EnumSerializer) standard.createContextual(context, property);
            var shape = new ShapeVisitor(context);
            contextual.acceptJsonFormatVisitor(shape, context.constructType(handledType()));
            return new Writer(contextual, shape.isNumeric);
        }

        @Override
        @SuppressWarnings("EnumOrdinal") // The application asked for ordinals.
        public void serialize(Enum<?> value, JsonGenerator json, SerializationContext context) {
            if (isNumeric) {
                json.writeNumber(value.ordinal());
            } else {
                standard.serialize(value, json, context);
            }
        }
    }

    /** Asks a serializer for its shape, which the class, the property or the mapper may set. */
    private static final class ShapeVisitor extends JsonFormatVisitorWrapper.Base {
        private boolean isNumeric;

        ShapeVisitor(SerializationContext context) {
            super(context);
        }

        @Override
        public JsonIntegerFormatVisitor expectIntegerFormat(JavaType type) {
            isNumeric = true;
            return null;
        }
    }

    /** Reads a number as an ordinal, if Jackson's deserializer accepts the number. */
    static final class Reader extends DelegatingDeserializer {
        private final Object[] constants;

        Reader(ValueDeserializer<?> standard) {
            super(standard);
            constants = standard.handledType().getEnumConstants();
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> standard) {
            return new Reader(standard);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            boolean isNumber = parser.hasToken(JsonToken.VALUE_NUMBER_INT);
            Object constant = super.deserialize(parser, context);
            if (!isNumber || constant == null) {
                return constant;
            }
            int ordinal = parser.getIntValue();
            return ordinal >= 0 && ordinal < constants.length ? constants[ordinal] : constant;
        }
    }
}

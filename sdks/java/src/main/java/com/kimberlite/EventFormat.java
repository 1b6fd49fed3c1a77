package com.kimberlite;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;

/**
 * Converts between objects and event data, for an {@link EventCodec}. Use {@link JacksonFormat},
 * {@link Jackson3Format} or {@link #records}, or implement it for other classes or formats.
 */
public interface EventFormat {
    /**
     * Stores records as JSON objects, whose members are named like the components. Your JSON
     * library parses and prints the text, and this format checks every value:
     *
     * <pre>{@code
     * EventFormat.records(jackson::readValue, jackson::writeValueAsString)
     * EventFormat.records(gson::fromJson, gson::toJson)
     * }</pre>
     *
     * <p>A component can be a boolean, int, long, double, String, byte[], enum, UUID, BigDecimal,
     * Instant, OffsetDateTime, LocalDate, LocalTime, Duration or record, or a List, Set, Optional
     * or Map with String keys of these. Only an Optional or a {@code @Nullable} component may be
     * missing or null, and one with Jackson's {@code @JsonProperty(defaultValue)} may be missing. A
     * component without a member of its own name takes one that differs only in case, {@code _} and
     * {@code -}. {@linkplain #excludes Excluded} components are not stored, and read back as null,
     * zero, false or an empty Optional. Other annotations have no effect.
     *
     * <p>To reject all malformed JSON, enable Jackson's {@code FAIL_ON_TRAILING_TOKENS} or Gson's
     * {@code Strictness.STRICT}. Gson needs {@code ToNumberPolicy.LONG_OR_DOUBLE} for integers of
     * more than 53 bits.
     *
     * @param parser parses JSON
     * @param printer prints JSON
     * @return the format
     */
    static EventFormat records(JsonParser parser, JsonPrinter printer) {
        return new RecordFormat(parser, printer);
    }

    /**
     * Serializes a value.
     *
     * @param value the value
     * @return the event's data
     * @throws Exception if the value cannot be stored
     */
    byte[] write(Object value) throws Exception;

    /**
     * Deserializes a value.
     *
     * @param data the event's data
     * @param type the value's class
     * @return an instance of that class
     * @throws Exception if the data is invalid, or a required field is missing
     */
    Object read(byte[] data, Class<?> type) throws Exception;

    /**
     * Returns whether a field is left out on purpose. {@link EventCodec#encode} fails if any other
     * field does not survive {@link #write} and {@link #read}.
     *
     * <p>By default, these are transient fields, and those that Jackson's {@code @JsonIgnore},
     * {@code @JsonIgnoreType}, a class's {@code @JsonIgnoreProperties} or {@code WRITE_ONLY} access
     * exclude.
     *
     * @param type the class of an event or of a value in it
     * @param field a field that this class declares or inherits
     * @return true if the field is not stored
     */
    default boolean excludes(Class<?> type, Field field) {
        return Modifier.isTransient(field.getModifiers()) || Exclusions.isAnnotated(type, field);
    }

    /** A JSON library's parsing method. */
    @FunctionalInterface
    interface JsonParser {
        /**
         * Parses JSON.
         *
         * @param json the text
         * @param type always {@code Object.class}
         * @return a tree of maps, lists, strings, numbers, booleans and nulls
         * @throws Exception if the text is not JSON
         */
        Object parse(String json, Class<Object> type) throws Exception;
    }

    /** A JSON library's printing method. */
    @FunctionalInterface
    interface JsonPrinter {
        /**
         * Prints JSON.
         *
         * @param tree a tree of maps, lists, strings, numbers, booleans and nulls
         * @return the text
         * @throws Exception if it cannot be printed
         */
        String print(Object tree) throws Exception;
    }
}

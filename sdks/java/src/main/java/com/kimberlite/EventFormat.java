package com.kimberlite;

/**
 * Converts between objects and event data, for an {@link EventCodec}. Use {@link #records}, or
 * implement it for other classes or formats.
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
     * <p>A component can be a boolean, int, long, double, String, enum, UUID, BigDecimal, Instant,
     * OffsetDateTime, LocalDate or record, or a List, Set, Optional or Map with String keys of
     * these. Only an Optional may be missing or null. Annotations have no effect.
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

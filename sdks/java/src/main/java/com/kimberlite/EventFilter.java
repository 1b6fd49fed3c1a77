package com.kimberlite;

import java.io.ByteArrayOutputStream;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;

/**
 * Which events are wanted: those that pass every test that the filter has. It is immutable.
 *
 * <pre>{@code
 * EventFilter.ALL.withSubjects("patient/7").withTypes("visit.created", "visit.closed")
 * }</pre>
 *
 * <p>A list has 1 to {@value Limits#FILTER_VALUES} values. An empty one is refused, so that a list
 * which happens to be empty never shows everything.
 */
public final class EventFilter {
    /** The filter that every event passes. */
    public static final EventFilter ALL = new EventFilter(new byte[0], 0, List.of(), List.of());

    private final byte[] prefix;
    private final int dataClasses;
    private final List<byte[]> types;
    private final List<byte[]> subjects;

    private EventFilter(byte[] prefix, int dataClasses, List<byte[]> types, List<byte[]> subjects) {
        this.prefix = prefix;
        this.dataClasses = dataClasses;
        this.types = types;
        this.subjects = subjects;
    }

    /**
     * The same filter for events with one of these types.
     *
     * @param types the types, which replace earlier ones
     * @return a new filter
     */
    public EventFilter withTypes(String... types) {
        return withTypes(Arrays.asList(types));
    }

    /**
     * The same filter for events with one of these types.
     *
     * @param types the types, which replace earlier ones
     * @return a new filter
     */
    public EventFilter withTypes(Collection<String> types) {
        return new EventFilter(prefix, dataClasses, encoded(types, "types"), subjects);
    }

    /**
     * The same filter for events with one of these subjects.
     *
     * @param subjects the subjects, which replace earlier ones
     * @return a new filter
     */
    public EventFilter withSubjects(String... subjects) {
        return withSubjects(Arrays.asList(subjects));
    }

    /**
     * The same filter for events with one of these subjects.
     *
     * @param subjects the subjects, which replace earlier ones
     * @return a new filter
     */
    public EventFilter withSubjects(Collection<String> subjects) {
        return new EventFilter(prefix, dataClasses, types, encoded(subjects, "subjects"));
    }

    /**
     * The same filter for streams whose names begin so; only for following and named readers.
     *
     * @param prefix the beginning, whatever the case of ASCII letters; it must not be empty
     * @return a new filter
     */
    public EventFilter withPrefix(String prefix) {
        byte[] encoded = Text.utf8(prefix, "prefix");
        if (encoded.length == 0) {
            throw new InvalidArgumentException("prefix is empty; omit it to select all");
        }
        return new EventFilter(encoded, dataClasses, types, subjects);
    }

    /**
     * The same filter for streams of one of these classes; only for following and named readers.
     *
     * @param dataClasses the classes, which replace earlier ones
     * @return a new filter
     */
    public EventFilter withDataClasses(DataClass... dataClasses) {
        return withDataClasses(Arrays.asList(dataClasses));
    }

    /**
     * The same filter for streams of one of these classes; only for following and named readers.
     *
     * @param dataClasses the classes, which replace earlier ones
     * @return a new filter
     */
    public EventFilter withDataClasses(Collection<DataClass> dataClasses) {
        int set = 0;
        for (DataClass dataClass : checked(dataClasses, "dataClasses")) {
            set |= 1 << dataClass.number();
        }
        return new EventFilter(prefix, set, types, subjects);
    }

    List<String> types() {
        return types.stream().map(Text::of).toList();
    }

    private static <T> List<T> checked(Collection<T> values, String name) {
        List<T> list = new ArrayList<>(values);
        if (list.isEmpty()) {
            throw new InvalidArgumentException(
                    name + " is empty; give at least one, or omit it to match all");
        }
        if (list.contains(null)) {
            throw new InvalidArgumentException(name + "[" + list.indexOf(null) + "] is null");
        }
        return list;
    }

    private static List<byte[]> encoded(Collection<String> values, String name) {
        return checked(values, name).stream().map(value -> Text.utf8(value, name)).toList();
    }

    /** The prefix, the types and the subjects, concatenated. */
    byte[] text() {
        ByteArrayOutputStream text = new ByteArrayOutputStream();
        text.writeBytes(prefix);
        types.forEach(text::writeBytes);
        subjects.forEach(text::writeBytes);
        return text.toByteArray();
    }

    /** The prefix's length, the number of types, the classes, then the length of each value. */
    int[] shape() {
        List<Integer> shape = new ArrayList<>(List.of(prefix.length, types.size(), dataClasses));
        types.forEach(type -> shape.add(type.length));
        subjects.forEach(subject -> shape.add(subject.length));
        return shape.stream().mapToInt(Integer::intValue).toArray();
    }

    /** Leaves out the values, because the text may end up in a log. */
    @Override
    public String toString() {
        return String.format("EventFilter[%d types, %d subjects]", types.size(), subjects.size());
    }
}

package com.kimberlite;

import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** Matches a class's fields with keys that another language wrote, such as {@code room_number}. */
final class FieldNames {
    private final Set<String> exact;

    /** The field names by their folded spelling. */
    private final Map<String, Set<String>> folded = new HashMap<>();

    /**
     * Creates a matcher.
     *
     * @param fields the stored names of the fields that can take a key in another spelling
     * @param reserved keys that belong to something else, such as an excluded field
     */
    FieldNames(Collection<String> fields, Collection<String> reserved) {
        exact = new HashSet<>(fields);
        exact.addAll(reserved);
        for (String field : fields) {
            folded.computeIfAbsent(fold(field), name -> new TreeSet<>()).add(field);
        }
    }

    /** Returns the field for each key that is another spelling of a field without its own key. */
    Map<String, String> match(Set<?> keys) {
        if (exact.containsAll(keys)) {
            return Map.of();
        }
        Map<String, String> matches = new HashMap<>();
        for (Object stored : keys) {
            String key = (String) stored;
            Set<String> fields = exact.contains(key) ? null : folded.get(fold(key));
            for (String field : fields == null ? Set.<String>of() : fields) {
                if (keys.contains(field)) {
                    continue;
                }
                if (matches.containsValue(field)) {
                    throw new Mismatch("several keys match this field").in(field);
                } else if (matches.putIfAbsent(key, field) != null) {
                    throw new Mismatch("its key also matches " + matches.get(key)).in(field);
                }
            }
        }
        return matches;
    }

    private static String fold(String name) {
        StringBuilder folded = new StringBuilder(name.length());
        for (int i = 0; i < name.length(); i++) {
            char c = name.charAt(i);
            if (c != '_' && c != '-') {
                folded.append(c >= 'A' && c <= 'Z' ? Character.toLowerCase(c) : c);
            }
        }
        return folded.toString();
    }
}

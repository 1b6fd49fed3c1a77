package com.kimberlite;

import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Finds a member of an event's metadata without a JSON library. */
final class Metadata {
    private Metadata() {}

    /** Returns group 1 of the first top-level member that matches, or an empty string. */
    static String find(String metadata, Pattern pattern) {
        Matcher member = pattern.matcher(metadata);
        boolean inString = false;
        for (int i = 0, depth = 0; i < metadata.length(); i++) {
            char c = metadata.charAt(i);
            if (c == '\\') {
                i++;
            } else if (c == '"') {
                inString = !inString;
                if (inString && depth == 1 && member.region(i, metadata.length()).lookingAt()) {
                    return member.group(1);
                }
            } else if (!inString && (c == '{' || c == '}')) {
                depth += c == '{' ? 1 : -1;
            }
        }
        return "";
    }
}

package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.UUID;

/** Converts text for the library and back. */
final class Text {
    private Text() {}

    /**
     * Encodes text as UTF-8; a lone surrogate, which cannot be encoded, is an error, and not
     * replaced by a question mark.
     */
    static byte[] utf8(String text, String name) {
        return check(text, name).getBytes(UTF_8);
    }

    /** Returns the text, unless it has a lone surrogate. */
    static String check(String text, String name) {
        int character;
        for (int i = 0; i < text.length(); i += Character.charCount(character)) {
            character = text.codePointAt(i);
            if (character >= Character.MIN_SURROGATE && character <= Character.MAX_SURROGATE) {
                throw new InvalidUtf8Exception(name + " has a lone surrogate at index " + i);
            }
        }
        return text;
    }

    /** Parses a UUID; {@link UUID#fromString} alone would pad or truncate its groups. */
    static UUID uuid(String text) {
        UUID id = UUID.fromString(text);
        if (!id.toString().equalsIgnoreCase(text)) {
            throw new IllegalArgumentException("the value is not a UUID");
        }
        return id;
    }

    static String of(byte[] utf8) {
        return new String(utf8, UTF_8);
    }
}

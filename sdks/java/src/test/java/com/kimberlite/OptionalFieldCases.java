package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;

/** Runs the shared cases of optional fields. It needs no Jackson, so that the hosts can use it. */
final class OptionalFieldCases {
    /** A Java reference can hold null, which the Jackson formats have always stored and read. */
    private static final Set<String> NULL_REFERENCES =
            Set.of("null for a required string", "null for a required object");

    private OptionalFieldCases() {}

    static JsonObject fixture(String part) throws IOException {
        Path file = Path.of(System.getProperty("fixtures", "../../test-fixtures"));
        String text = Files.readString(file.resolve("typed-events.json"));
        return JsonParser.parseString(text).getAsJsonObject().getAsJsonObject(part);
    }

    /** Decodes JSON, and encodes the value again. */
    static String recode(EventFormat format, Class<?> type, String json) {
        var codec = new EventCodec<Object>(format).withType("t", type);
        Event event = Event.recorded(NewEvent.of(json).withType("t"), 0, 0);
        return codec.encode(codec.decode(event).orElseThrow()).text();
    }

    static void failsAt(String field, EventFormat format, Class<?> type, String json) {
        var failure =
                assertThrows(EventDecodeException.class, () -> recode(format, type, json), json);
        assertEquals(ErrorReason.INVALID_DATA, failure.reason());
        assertTrue(failure.detail().contains(field + ": "), failure.detail());
        assertFalse(failure.toString().contains("SECRET"));
    }

    static void run(EventFormat format, Class<?> billed, boolean acceptsNull) throws IOException {
        for (JsonElement element : fixture("optional_fields").getAsJsonArray("cases")) {
            JsonObject test = element.getAsJsonObject();
            String name = test.get("name").getAsString();
            String data = test.get("data").getAsString();
            if (acceptsNull && NULL_REFERENCES.contains(name)) {
                test.add("decoded", JsonParser.parseString(data));
            }
            if (test.has("decoded")) {
                JsonElement again = JsonParser.parseString(recode(format, billed, data));
                assertEquals(test.get("decoded"), again, name);
            } else {
                failsAt(test.get("field").getAsString(), format, billed, data);
            }
        }
    }
}

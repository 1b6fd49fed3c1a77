package com.kimberlite;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.regex.Pattern;

/** Adds a {@code traceparent} to the events of a write, and the same one to those of its retry. */
final class TraceContext {
    private static final int MAX_REMEMBERED = 65_536;

    /** An escaped letter could spell the same name. */
    private static final Pattern TAKEN = Pattern.compile("\"traceparent\"|\\\\u00[67]");

    private static final Pattern MEMBER = Pattern.compile("\"traceparent\"\\s*:\\s*\"([^\"]*)\"");

    /** The batch's size is included because different databases issue the same keys. */
    private record WriteId(AppendKey key, int bytes) {}

    /** All clients share this, because a retry may use a new one. */
    private static final Map<WriteId, String> REMEMBERED = new LinkedHashMap<>();

    private final int bytes;
    private final String traceparent;

    /** Chooses the span's context, which may be null; with a key, that of the first attempt. */
    TraceContext(Batch batch, AppendKey key, String current) {
        bytes = Arrays.stream(batch.lengths).sum();
        traceparent = key == null ? current : recall(new WriteId(key, bytes));
    }

    private static String recall(WriteId id) {
        synchronized (REMEMBERED) {
            return REMEMBERED.get(id);
        }
    }

    /** Keeps the context for the retry of a write whose outcome is unknown. */
    void remember(AppendKey key) {
        synchronized (REMEMBERED) {
            REMEMBERED.compute(new WriteId(key, bytes), (id, earlier) -> traceparent);
            if (REMEMBERED.size() > MAX_REMEMBERED) {
                REMEMBERED.remove(REMEMBERED.keySet().iterator().next());
            }
        }
    }

    /** Rewrites the metadata, which is the last column, unless it would exceed a limit. */
    void inject(Batch batch) {
        if (traceparent == null) {
            return;
        }
        int ids = firstIndex(batch, Abi.ATTRIBUTE_EVENT_ID);
        boolean hasIds = (batch.attributes & (1 << Abi.ATTRIBUTE_EVENT_ID)) != 0;
        int first = firstIndex(batch, Abi.ATTRIBUTE_METADATA);
        int[] lengths = Arrays.copyOf(batch.lengths, first + batch.count());
        int start = Arrays.stream(lengths, 0, first).sum();
        StringBuilder column = new StringBuilder();
        for (int i = 0, offset = start; i < batch.count(); i++) {
            // In Latin-1, each byte is one character.
            String given = new String(batch.data, offset, lengths[first + i], ISO_8859_1);
            offset += given.length();
            // An idempotent repeat of an event with an id must have identical content.
            String sent = hasIds && lengths[ids + i] != 0 ? given : extended(given);
            lengths[first + i] = sent.length();
            column.append(sent);
        }
        int size = start + column.length();
        if (size > bytes && size <= Limits.BATCH_BYTES) {
            byte[] metadata = column.toString().getBytes(ISO_8859_1);
            batch.data = Arrays.copyOf(batch.data, size);
            System.arraycopy(metadata, 0, batch.data, start, metadata.length);
            batch.lengths = lengths;
            batch.attributes |= 1 << Abi.ATTRIBUTE_METADATA;
        }
    }

    private static int firstIndex(Batch batch, int attribute) {
        return (1 + Integer.bitCount(batch.attributes & ((1 << attribute) - 1))) * batch.count();
    }

    /** Inserts the member before the closing brace. Invalid JSON stays invalid. */
    private String extended(String metadata) {
        String object = metadata.isEmpty() ? "{}" : metadata;
        int brace = object.lastIndexOf('}');
        if (brace < 0 || TAKEN.matcher(metadata).find()) {
            return metadata;
        }
        String head = object.substring(0, brace);
        String comma = head.stripTrailing().endsWith("{") ? "" : ",";
        String member = "\"traceparent\":\"" + traceparent + "\"";
        String result = head + comma + member + object.substring(brace);
        return result.length() <= Limits.METADATA_BYTES ? result : metadata;
    }

    /** Returns the top-level {@code traceparent} of a valid JSON object, or an empty string. */
    static String find(String metadata) {
        return Metadata.find(metadata, MEMBER);
    }
}

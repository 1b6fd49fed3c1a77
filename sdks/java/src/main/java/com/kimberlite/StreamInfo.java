package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonValue;

import java.time.Instant;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.Map;

/** Information about a stream. */
public final class StreamInfo {
    private static final int NUMBERS = 6;

    private final StreamId id;
    private final String name;
    private final DataClass dataClass;
    private final long nextOffset;
    private final long createdNs;
    private final long lastTimestampNs;
    private final long dataBytes;
    private final byte[] head;

    /** Reads the only entry of a list in the library's memory. */
    StreamInfo(long list) {
        long[] numbers = new long[NUMBERS];
        head = new byte[Abi.HASH_BYTES];
        name = Text.of(Native.stream(list, numbers, head));
        id = new StreamId(numbers[0]);
        dataClass = DataClass.of((int) numbers[1]);
        nextOffset = numbers[2];
        createdNs = numbers[3];
        lastTimestampNs = numbers[4];
        dataBytes = numbers[5];
    }

    private StreamInfo(Invocation.Reader r) {
        id = new StreamId(r.number());
        name = r.text();
        dataClass = DataClass.of((int) r.number());
        nextOffset = r.number();
        createdNs = r.number();
        lastTimestampNs = r.number();
        dataBytes = r.number();
        head = r.data();
    }

    static StreamInfo read(Invocation.Reader r) {
        return new StreamInfo(r);
    }

    /**
     * Its id.
     *
     * @return the id
     */
    public StreamId id() {
        return id;
    }

    /**
     * Its name.
     *
     * @return the name
     */
    public String name() {
        return name;
    }

    /**
     * The class of its data.
     *
     * @return the class
     */
    public DataClass dataClass() {
        return dataClass;
    }

    /**
     * The offset of the next event: the number of events, including expired ones.
     *
     * @return the offset
     */
    public long nextOffset() {
        return nextOffset;
    }

    /**
     * When it was created.
     *
     * @return the time
     */
    public Instant created() {
        return Times.instant(createdNs);
    }

    /**
     * When it was created, in nanoseconds since the Unix epoch.
     *
     * @return the time
     */
    public long createdNs() {
        return createdNs;
    }

    /**
     * When its newest event was committed, in nanoseconds since the Unix epoch.
     *
     * @return the time; 0 if it has no events
     */
    public long lastTimestampNs() {
        return lastTimestampNs;
    }

    /**
     * The size of its event data, in bytes.
     *
     * @return the size
     */
    public long dataBytes() {
        return dataBytes;
    }

    /**
     * The last hash of its chain.
     *
     * @return a copy of its 32 bytes
     */
    public byte[] head() {
        return head.clone();
    }

    /**
     * All values as a map for JSON, which Jackson uses automatically; the hash is in hexadecimal
     * digits.
     *
     * @return a new map, whose keys are the names of the methods here
     */
    @JsonValue
    public Map<String, Object> toMap() {
        Map<String, Object> map = new LinkedHashMap<>();
        map.put("id", id.value());
        map.put("name", name);
        map.put("dataClass", dataClass);
        map.put("nextOffset", nextOffset);
        map.put("createdNs", createdNs);
        map.put("lastTimestampNs", lastTimestampNs);
        map.put("dataBytes", dataBytes);
        map.put("head", HexFormat.of().formatHex(head));
        return map;
    }

    @Override
    public String toString() {
        return String.format(
                "StreamInfo[id=%s, name=%s, dataClass=%s, nextOffset=%s, head=%s]",
                id,
                name,
                dataClass,
                Long.toUnsignedString(nextOffset),
                HexFormat.of().formatHex(head));
    }
}

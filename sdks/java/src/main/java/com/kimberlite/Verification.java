package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonValue;

import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.OptionalLong;

/** The result of verifying a stream's hash chain. */
public final class Verification {
    private final boolean valid;
    private final long count;
    private final long firstBadOffset;
    private final long position;
    private final byte[] head;

    private Verification(Invocation.Reader r) {
        valid = r.number() != 0;
        count = r.number();
        firstBadOffset = r.number();
        head = r.data();
        position = r.number();
    }

    static Verification read(Invocation.Reader r) {
        return new Verification(r);
    }

    /**
     * Whether every block matches the chain.
     *
     * @return true if nothing was altered
     */
    public boolean valid() {
        return valid;
    }

    /**
     * The number of events verified.
     *
     * @return the count
     */
    public long count() {
        return count;
    }

    /**
     * The first offset of the block that does not match the chain.
     *
     * @return the offset; empty if all blocks match
     */
    public OptionalLong firstBadOffset() {
        return firstBadOffset == Abi.NO_OFFSET
                ? OptionalLong.empty()
                : OptionalLong.of(firstBadOffset);
    }

    /**
     * The last hash of the chain that was verified.
     *
     * @return a copy of its 32 bytes
     */
    public byte[] head() {
        return head.clone();
    }

    /**
     * The position that the result reflects.
     *
     * @return the position
     */
    public long position() {
        return position;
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
        map.put("valid", valid);
        map.put("count", count);
        map.put("firstBadOffset", firstBadOffset == Abi.NO_OFFSET ? null : firstBadOffset);
        map.put("head", HexFormat.of().formatHex(head));
        map.put("position", position);
        return map;
    }

    @Override
    public String toString() {
        return String.format(
                "Verification[valid=%s, count=%d, head=%s]",
                valid, count, HexFormat.of().formatHex(head));
    }
}

package com.kimberlite;

/**
 * Identifies an append whose outcome is unknown.
 *
 * <p>Given the same stream and events, a retry {@linkplain AppendOptions#withKey with the key}
 * returns the outcome of the first attempt, or appends the events now, but never twice.
 *
 * @param producerId the id of the producer; an unsigned number
 * @param sequence the producer's number for this append, from 1
 */
public record AppendKey(long producerId, long sequence) {}

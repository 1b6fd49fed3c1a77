package com.kimberlite;

import java.io.Serializable;

/**
 * What the library reported about a failed call; {@link KimberliteException} explains each part.
 *
 * @param code the error's number
 * @param flags whether it is retryable, and whether an append's outcome is unknown
 * @param retryAfterMs how long to wait before trying again
 * @param value a number that depends on the error
 * @param keyProducerId the producer of an append whose outcome is unknown
 * @param keySequence the producer's number for the append
 * @param streamId the stream of a conflict, or 0
 * @param reason the cause
 * @param detail what was wrong
 */
record Failure(
        int code,
        int flags,
        long retryAfterMs,
        long value,
        long keyProducerId,
        long keySequence,
        long streamId,
        ErrorReason reason,
        String detail)
        implements Serializable {

    /** Returned by a submission that failed without an error detail. */
    private static final long WITHOUT_DETAIL = Long.MIN_VALUE;

    private static final int NUMBERS = 8;

    static Failure of(int code, boolean retryable, String detail) {
        int flags = retryable ? Abi.DETAIL_RETRYABLE : 0;
        return new Failure(code, flags, 0, 0, 0, 0, 0, ErrorReason.UNSPECIFIED, detail);
    }

    /** Returns the exception for an error detail of the library, and frees the detail. */
    static KimberliteException take(long detail) {
        if (detail == 0) {
            return new InternalException("the library failed without an error detail");
        }
        long[] numbers = new long[NUMBERS];
        byte[] message = Native.detail(detail, numbers);
        return Failures.exception(
                new Failure(
                        (int) numbers[0],
                        (int) numbers[1],
                        numbers[2],
                        numbers[3],
                        numbers[4],
                        numbers[5],
                        numbers[6],
                        ErrorReason.of((int) numbers[7]),
                        Text.of(message)));
    }

    /** Returns the result of a native method, or throws its failure. */
    static long check(long answer) {
        if (answer >= 0) {
            return answer;
        }
        throw take(answer == WITHOUT_DETAIL ? 0 : -answer);
    }
}

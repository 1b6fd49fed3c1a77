package com.kimberlite;

/**
 * The completion of an operation, as the library reports it.
 *
 * @param tag the tag with which the operation was submitted
 * @param error 0, or the error's number
 * @param kind the kind of operation
 * @param result the result, depending on the kind
 * @param detail the error's detail
 * @param first the first number of the result, depending on the kind
 * @param second the second number number
 * @param third the third number number
 */
record Completion(
        long tag,
        int error,
        int kind,
        long result,
        long detail,
        long first,
        long second,
        long third) {
    static final int NUMBERS = 8;

    /** Reads one of the completions that a poll returned. */
    static Completion read(long[] numbers, int index) {
        int i = index * NUMBERS;
        return new Completion(
                numbers[i],
                (int) numbers[i + 1],
                (int) numbers[i + 2],
                numbers[i + 3],
                numbers[i + 4],
                numbers[i + 5],
                numbers[i + 6],
                numbers[i + 7]);
    }

    /** Frees a result that is no longer wanted. */
    void discard() {
        Native.discard(kind, result, detail);
    }
}

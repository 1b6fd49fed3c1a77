package com.kimberlite;

import java.lang.ref.Reference;

/**
 * An operation to submit to the library, and how to read its result.
 *
 * <p>Operations are anonymous classes because linking a program's first lambdas takes longer than
 * connecting. This is an interface so that the verifier does not load all of them at once. An
 * operation must refer to the owner of the handle that it uses, which keeps the handle open.
 *
 * @param <T> the type of the result
 */
interface Operation<T> {
    /** Calls the native method, and returns the operation's id or a failure. */
    long start(long queue, long tag);

    /** Reads the completion of an operation that succeeded. */
    default T decode(Completion completion) {
        return null;
    }

    /** Whether the decoded object owns the native result, which is otherwise freed. */
    default boolean adopts() {
        return false;
    }

    /** Runs when the operation has failed, before its caller gets the error. */
    default void failed() {}

    default long submit(long queue, long tag) {
        try {
            return Failure.check(start(queue, tag));
        } catch (KimberliteException e) {
            failed();
            throw e;
        } finally {
            Reference.reachabilityFence(this);
        }
    }

    /** Frees the completion of an operation whose caller no longer waits. */
    default void abandon(Completion completion) {
        if (completion.error() != 0) {
            failed();
        }
        completion.discard();
    }

    /** Returns the operation's value, or throws its error. */
    default T finish(Completion completion) {
        if (completion.error() != 0) {
            failed();
            throw Failure.take(completion.detail());
        }
        boolean kept = false;
        try {
            T value = decode(completion);
            kept = adopts();
            return value;
        } finally {
            if (!kept) {
                completion.discard();
            }
            Reference.reachabilityFence(this);
        }
    }
}

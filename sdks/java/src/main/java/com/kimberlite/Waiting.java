package com.kimberlite;

import java.util.ArrayDeque;
import java.util.concurrent.locks.LockSupport;

/**
 * Runs an operation and waits for it.
 *
 * <p>A platform thread waits inside the library, at its own queue, so that the thread that
 * completes the operation wakes it directly. A virtual thread must not do that, because it would
 * occupy its carrier thread; it parks instead, and the thread of {@link Completions} wakes it.
 *
 * <p>An interrupt cancels the operation. The call then throws {@link CallCancelledException}, or
 * succeeds if the operation had already completed; the thread remains interrupted either way, and
 * nothing is lost.
 */
final class Waiting {
    /** How long a platform thread may take to notice an interrupt. */
    private static final long SLICE_MS = 100;

    /** The idle slots, guarded by their own lock. */
    private static final ArrayDeque<Slot> IDLE = new ArrayDeque<>();

    private Waiting() {}

    /** A queue for one operation at a time, with the memory for its completion. */
    private static final class Slot {
        final long queue = Failure.check(Native.queueNew());
        final long[] completion = new long[Completion.NUMBERS];
    }

    /** Stops an interrupted loop, even if its next events or rows have already arrived. */
    static void checkInterrupt() {
        if (Thread.currentThread().isInterrupted()) {
            throw new CallCancelledException("the thread was interrupted");
        }
    }

    static <T> T run(Operation<T> operation) {
        return run(operation, true);
    }

    /**
     * Runs an operation without cancelling it on an interrupt, for operations that have a short
     * deadline and must happen.
     */
    static <T> T runThrough(Operation<T> operation) {
        return run(operation, false);
    }

    private static <T> T run(Operation<T> operation, boolean interruptible) {
        boolean virtual = Thread.currentThread().isVirtual();
        return operation.finish(
                virtual ? park(operation, interruptible) : poll(operation, interruptible));
    }

    private static Completion poll(Operation<?> operation, boolean interruptible) {
        Slot slot;
        synchronized (IDLE) {
            slot = IDLE.pollFirst();
        }
        if (slot == null) {
            slot = new Slot();
        }
        boolean interrupted = false;
        boolean clean = true;
        try {
            long id = operation.submit(slot.queue, 0);
            clean = false;
            while (Failure.check(Native.queuePoll(slot.queue, slot.completion, 1, SLICE_MS)) == 0) {
                if (interruptible && !interrupted && Thread.interrupted()) {
                    interrupted = true;
                    Native.cancel(id);
                }
            }
            clean = true;
            return Completion.read(slot.completion, 0);
        } finally {
            if (clean) {
                synchronized (IDLE) {
                    IDLE.addFirst(slot);
                }
            } else {
                // The queue is not reused, because the next operation could receive this one's
                // completion.
                Native.queueClose(slot.queue);
            }
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private static Completion park(Operation<?> operation, boolean interruptible) {
        Parked parked = new Parked(Thread.currentThread());
        long id = Completions.submit(operation, parked);
        boolean interrupted = false;
        while (parked.completion == null) {
            LockSupport.park(parked);
            // This clears the interrupt, because otherwise the next park would return at once.
            if (Thread.interrupted() && !interrupted) {
                interrupted = true;
                if (interruptible) {
                    Native.cancel(id);
                }
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
        return parked.completion;
    }

    /** A thread that waits for a completion. */
    private static final class Parked implements Completions.Receiver {
        private final Thread thread;
        private volatile Completion completion;

        Parked(Thread thread) {
            this.thread = thread;
        }

        @Override
        public void completed(Completion completion) {
            this.completion = completion;
            LockSupport.unpark(thread);
        }
    }
}

package com.kimberlite;

import java.lang.ref.Cleaner;

/**
 * A handle of an open object in the library, which is closed once: by its owner, or after its owner
 * is collected.
 */
final class Handle {
    /** What a handle refers to. */
    enum Kind {
        CLIENT,
        ACTING_CLIENT,
        READER,
        CURSOR,
        SUBSCRIPTION
    }

    static final Cleaner CLEANER = Cleaner.create();

    private final Forgotten state;
    private final Cleaner.Cleanable cleanable;

    /**
     * Creates a handle that is closed after its owner is collected.
     *
     * @param name the name of the object in the warning that it was never closed; null for no
     *     warning
     */
    Handle(Object owner, String name, long value, Kind kind) {
        state = new Forgotten(name, value, kind);
        cleanable = CLEANER.register(owner, state);
    }

    long value() {
        return state.value;
    }

    boolean closed() {
        return state.closed;
    }

    /**
     * Transfers the duty of closing to the caller; returns false if it was transferred or closed
     * before.
     */
    boolean release() {
        if (!state.markClosed()) {
            return false;
        }
        cleanable.clean();
        return true;
    }

    /** Closes it without waiting; closing it again does nothing. */
    void close() {
        if (release()) {
            state.close();
        }
    }

    /** Run after the owner is collected, so it must not refer to the owner. */
    private static final class Forgotten implements Runnable {
        // An AtomicBoolean would link a VarHandle, which delays the first connection.
        private volatile boolean closed;
        private final String name;
        private final long value;
        private final Kind kind;

        Forgotten(String name, long value, Kind kind) {
            this.name = name;
            this.value = value;
            this.kind = kind;
        }

        /** Returns false if it was marked before. */
        synchronized boolean markClosed() {
            boolean wasOpen = !closed;
            closed = true;
            return wasOpen;
        }

        /** Closes the handle without waiting. */
        void close() {
            switch (kind) {
                case CLIENT -> Native.discard(Abi.COMPLETION_CONNECT, value, 0);
                case ACTING_CLIENT -> Native.actingClose(value);
                case READER -> Native.readerClose(value);
                case CURSOR -> Native.cursorClose(value);
                case SUBSCRIPTION -> Native.subscriptionClose(value);
            }
        }

        @Override
        public void run() {
            if (markClosed()) {
                // This comes first, because a logger may throw an exception.
                close();
                if (name != null) {
                    Log.warn("a " + name + " was never closed; use it in a try statement");
                }
            }
        }
    }
}

package com.kimberlite;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;

/**
 * Passes the library's log messages to the logger {@code com.kimberlite}.
 *
 * <p>Creating a logger takes longer than opening a database. So the library's log thread creates it
 * when the first message arrives, and until then the library sends messages of every level.
 */
final class Log {
    private static volatile boolean made;

    /** The level that was last requested from the library; 0 for none. */
    private static volatile int requested;

    private Log() {}

    /** The logger, created on first use. */
    private static final class Target {
        static final Logger LOGGER = System.getLogger("com.kimberlite");
    }

    /** Requests the messages that the logger currently accepts from the library. */
    static void listen() {
        int most = made ? Abi.LOG_LEVEL_ERROR : Abi.LOG_LEVEL_TRACE;
        while (most < Abi.LOG_LEVEL_TRACE && Target.LOGGER.isLoggable(level(most + 1))) {
            most++;
        }
        // Changing the level waits until the logger has handled the current message, so this only
        // does it if necessary.
        if (most != requested) {
            Failure.check(Native.log(Log.class, most));
            requested = most;
        }
    }

    /** Called by the library, on a thread that only handles log messages. */
    static void line(int level, byte[] target, byte[] message) {
        if (!made) {
            made = true;
            listen();
        }
        if (Target.LOGGER.isLoggable(level(level))) {
            Target.LOGGER.log(level(level), Text.of(target) + ": " + Text.of(message));
        }
    }

    static void warn(String message) {
        Target.LOGGER.log(Level.WARNING, message);
    }

    private static Level level(int level) {
        return switch (level) {
            case Abi.LOG_LEVEL_ERROR -> Level.ERROR;
            case Abi.LOG_LEVEL_WARN -> Level.WARNING;
            case Abi.LOG_LEVEL_INFO -> Level.INFO;
            case Abi.LOG_LEVEL_DEBUG -> Level.DEBUG;
            default -> Level.TRACE;
        };
    }
}

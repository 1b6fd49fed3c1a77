package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.time.Duration;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** Tests that the library's log messages reach Java's logging. */
class LogTest {
    /** Messages reach the logger, on a thread that survives an exception from the logger. */
    @Test
    void linesReachTheLogger() throws IOException, InterruptedException {
        LinkedBlockingQueue<String> lines = new LinkedBlockingQueue<>();
        Handler handler =
                new Handler() {
                    @Override
                    public void publish(LogRecord line) {
                        // Objects that other tests left open may be collected at any time.
                        if (!line.getMessage().contains("was never closed")) {
                            lines.add(line.getMessage());
                        }
                        throw new IllegalStateException("a bad handler");
                    }

                    @Override
                    public void flush() {}

                    @Override
                    public void close() {}
                };
        Logger logger = Logger.getLogger("com.kimberlite");
        logger.setUseParentHandlers(false);
        logger.setLevel(Level.ALL);
        logger.addHandler(handler);
        try (Socket refusing = new Socket()) {
            refusing.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0));
            for (int i = 0; i < 2; i++) {
                // The refusal ends the call and is logged; a deadline that came first would not be.
                KimberliteClient.Builder unreachable =
                        KimberliteClient.builder()
                                .addresses("127.0.0.1:" + refusing.getLocalPort())
                                .connectTimeout(Duration.ofMinutes(1));
                assertThrows(ConnectionFailedException.class, unreachable::connect);
                String line = lines.take();
                assertTrue(line.startsWith("kimberlite"), line);
                lines.clear();
            }
        } finally {
            logger.removeHandler(handler);
            logger.setLevel(null);
            logger.setUseParentHandlers(true);
        }
    }
}

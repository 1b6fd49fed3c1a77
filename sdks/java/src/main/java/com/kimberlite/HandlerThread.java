package com.kimberlite;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;

/**
 * Runs the calls of a handler that has a deadline. A thread has only one interrupt flag, so on the
 * worker's own thread, the deadline could hide a request to stop, or be mistaken for one.
 */
final class HandlerThread implements AutoCloseable {
    private record Ended(Exception failure, boolean interrupted) {}

    private final long timeoutMs;
    private final ExecutorService executor =
            java.util.concurrent.Executors.newSingleThreadExecutor(
                    task -> new Thread(task, "kimberlite-handler"));

    HandlerThread(long timeoutMs) {
        this.timeoutMs = timeoutMs;
    }

    /**
     * Waits until a call has ended, and returns its failure or null. The call is interrupted at its
     * deadline and when the calling thread is. Any interrupt but the deadline's is a request to
     * stop, and leaves the calling thread interrupted.
     */
    Exception run(Supplier<Exception> call) {
        var started = new CompletableFuture<Thread>();
        Supplier<Ended> task =
                () -> {
                    // The previous call may have ended just before its interrupt.
                    Thread.interrupted();
                    started.complete(Thread.currentThread());
                    return new Ended(call.get(), Thread.interrupted());
                };
        CompletableFuture<Ended> running = CompletableFuture.supplyAsync(task, executor);
        boolean late = false;
        boolean stop = false;
        try {
            while (true) {
                try {
                    Ended ended =
                            late ? running.get() : running.get(timeoutMs, TimeUnit.MILLISECONDS);
                    stop |= ended.interrupted() && !late;
                    return ended.failure();
                } catch (TimeoutException e) {
                    late = true;
                } catch (InterruptedException e) {
                    stop = true;
                }
                started.join().interrupt();
            }
        } catch (ExecutionException e) {
            if (e.getCause() instanceof Error error) {
                throw error;
            }
            throw new CompletionException(e.getCause());
        } finally {
            if (stop) {
                Thread.currentThread().interrupt();
            }
        }
    }

    @Override
    public void close() {
        executor.shutdown();
    }
}

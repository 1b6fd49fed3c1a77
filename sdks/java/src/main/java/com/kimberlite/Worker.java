package com.kimberlite;

import java.nio.charset.StandardCharsets;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;

/** Runs a handler as a member of a worker group. The library decides what it receives, and when. */
final class Worker implements AutoCloseable {
    private final LiveSource source;

    private Worker(LiveSource source) {
        this.source = source;
    }

    static void consume(
            Operations operations,
            String group,
            Handler<? super Event> handler,
            ConsumeOptions options) {
        Objects.requireNonNull(handler, "handler");
        try (Worker worker =
                Waiting.run(operations.namedReader(group, options.subscription, Worker::new))) {
            worker.run(handler, options);
        } catch (CallCancelledException e) {
            rethrowUnlessStopped(e);
        }
    }

    /** Runs a worker on its own thread, so that it does not occupy one of the executor. */
    static CompletableFuture<Void> start(Runnable worker, Executor executor) {
        CompletableFuture<Void> ended = new Call.Dependent<>(executor);
        Runnable work =
                () -> {
                    worker.run();
                    Executors.dispatch(executor, () -> ended.complete(null));
                };
        Thread thread = new Thread(work, "kimberlite-worker");
        thread.setUncaughtExceptionHandler(
                (failed, e) -> Executors.dispatch(executor, () -> ended.completeExceptionally(e)));
        thread.start();
        var unused = ended.whenComplete((value, error) -> thread.interrupt());
        return ended;
    }

    private static boolean stopped() {
        return Thread.currentThread().isInterrupted();
    }

    private static void rethrowUnlessStopped(CallCancelledException e) {
        if (!stopped()) {
            throw e;
        }
    }

    private void run(Handler<? super Event> handler, ConsumeOptions options) {
        try {
            for (Event event : new Subscription(source)) {
                byte[] errorType = null;
                try {
                    dispatch(event, handler, options);
                } catch (Exception e) {
                    // Throwing it has cleared the interrupt, and many libraries wrap it.
                    if (e instanceof InterruptedException
                            || e.getCause() instanceof InterruptedException) {
                        Thread.currentThread().interrupt();
                    }
                    if (stopped()) {
                        return;
                    }
                    options.onError.accept(e, event);
                    errorType = e.getClass().getName().getBytes(StandardCharsets.UTF_8);
                }
                Failure.check(Native.subscriptionSettle(source.handle(), errorType));
            }
        } catch (CallCancelledException e) {
            // This returns normally, so that a failure to commit in close is not suppressed.
            rethrowUnlessStopped(e);
        }
    }

    private static void dispatch(
            Event event, Handler<? super Event> handler, ConsumeOptions options) throws Exception {
        if (options.onRemoval != null && event.type().orElse("").equals(SystemEventType.REMOVAL)) {
            options.onRemoval.handle(Notices.parseRemovalNotice(Text.of(event.data())));
        } else {
            handler.handle(event);
        }
    }

    /** Commits the settled events and releases the partitions. */
    @Override
    public void close() {
        try {
            Waiting.runThrough(
                    (queue, tag) -> Native.subscriptionLeave(source.handle(), queue, tag));
        } finally {
            source.close();
        }
    }
}

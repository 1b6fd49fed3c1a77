package com.kimberlite;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import java.util.stream.Stream;

/** Runs a handler as a member of a worker group. The library decides what it receives, and when. */
final class Worker implements AutoCloseable {
    /** Passes an event or, for a batch, its whole page to the application's handler. */
    private interface Dispatcher {
        void dispatch(Page page, Event event) throws Exception;
    }

    /** Limits the search for a signal, because causes can form a cycle. */
    private static final int MAX_CAUSES = 100;

    /** How often a waiting worker checks its condition to stop. */
    private static final long STOP_CHECK_MS = 100;

    private final LiveSource source;

    /** Remains set if a handler throws an {@link Error}, which counts as a failed attempt. */
    private boolean isHandling;

    private Worker(LiveSource source) {
        this.source = source;
    }

    static void consume(
            Operations operations,
            String group,
            Handler<? super Event> handler,
            ConsumeOptions options) {
        Objects.requireNonNull(handler, "handler");
        if (options.batchSize() != 0) {
            throw new InvalidArgumentException("withBatchSize requires consumeBatches");
        }
        var selected = TypedHandler.select(options.filter, handler);
        Dispatcher single = (page, event) -> selected.handler().handle(event);
        join(operations, group, single, options.withFilter(selected.filter()));
    }

    static void consumeBatches(
            Operations operations,
            String group,
            Handler<? super List<Event>> handler,
            ConsumeOptions options) {
        Objects.requireNonNull(handler, "handler");
        long size = options.batchSize() == 0 ? Abi.DEFAULT_BATCH_SIZE : options.batchSize();
        var selected = TypedHandler.select(options.filter, handler);
        ConsumeOptions sized = options.withBatchSize(size).withFilter(selected.filter());
        join(operations, group, (page, first) -> selected.handler().handle(page), sized);
    }

    private static void join(
            Operations operations, String group, Dispatcher dispatcher, ConsumeOptions options) {
        try (Worker worker =
                Waiting.run(operations.namedReader(group, options.subscription, Worker::new))) {
            worker.run(dispatcher, options);
        } catch (CallCancelledException e) {
            rethrowUnlessStopped(e);
        }
    }

    /** Runs a worker on its own thread, so that it does not occupy one of the executor. */
    static CompletableFuture<Void> start(
            Consumer<ConsumeOptions> worker, ConsumeOptions options, Executor executor) {
        CompletableFuture<Void> ended = new Call.Dependent<>(executor);
        Runnable work =
                () -> {
                    worker.accept(options.withStop(() -> ended.isDone() || options.isStopped()));
                    Executors.dispatch(executor, () -> ended.complete(null));
                };
        Thread thread = new Thread(work, "kimberlite-worker");
        thread.setUncaughtExceptionHandler(
                (failed, e) -> Executors.dispatch(executor, () -> ended.completeExceptionally(e)));
        thread.start();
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

    private void run(Dispatcher dispatcher, ConsumeOptions options) {
        LiveSource.Receiver receiver = source.receiver();
        long timeoutMs = options.handlerTimeoutMs();
        try (HandlerThread timed = timeoutMs == 0 ? null : new HandlerThread(timeoutMs)) {
            long waitMs = options.stop == null ? Abi.FOREVER : STOP_CHECK_MS;
            while (!options.isStopped() && !receiver.ended()) {
                Page page = receiver.next(LiveSource::takePage, waitMs);
                if (page == null || options.isStopped()) {
                    continue;
                }
                if (!handlePage(page, dispatcher, timed, options)) {
                    return;
                }
            }
        } catch (CallCancelledException e) {
            // This returns normally, so that a failure to commit in close is not suppressed.
            rethrowUnlessStopped(e);
        }
    }

    /**
     * Handles a batch, or a page's first event and those of its preview that the library delivers.
     * Returns whether the worker continues.
     */
    private boolean handlePage(
            Page page, Dispatcher dispatcher, HandlerThread timed, ConsumeOptions options) {
        if (options.batchSize() == 0) {
            page.markDeliveredSingly();
        }
        int index = 0;
        do {
            Event event = page.get(index);
            isHandling = true;
            Exception failure =
                    timed == null
                            ? attempt(page, event, dispatcher, options)
                            : timed.run(() -> attempt(page, event, dispatcher, options));
            isHandling = false;
            if (failure == null) {
                Failure.check(
                        Native.subscriptionSettle(source.handle(), Abi.HANDLER_HANDLED, null));
            } else if (stopped() || options.isStopped()) {
                return false;
            } else {
                fail(failure, event, options);
            }
            // An event counts as running once the library returns its index.
            if (options.isStopped() || stopped()) {
                return false;
            }
            index = source.nextInPage();
        } while (index != 0);
        return true;
    }

    /** Passes an event or batch to its handler, and returns the failure or null. */
    private static Exception attempt(
            Page page, Event event, Dispatcher dispatcher, ConsumeOptions options) {
        try {
            if (options.onRemoval != null
                    && event.type().orElse("").equals(SystemEventType.REMOVAL)) {
                options.onRemoval.handle(Notices.parseRemovalNotice(Text.of(event.data())));
            } else {
                dispatcher.dispatch(page, event);
            }
            return null;
        } catch (Exception e) {
            if (consumedInterrupt(e)) {
                Thread.currentThread().interrupt();
            }
            return e;
        }
    }

    /**
     * Whether an error reports an interrupt of this thread. Throwing it has cleared the flag, and
     * many libraries wrap it. A future's failure reports what happened to another thread.
     */
    private static boolean consumedInterrupt(Throwable error) {
        return chain(error)
                .takeWhile(
                        e -> !(e instanceof ExecutionException || e instanceof CompletionException))
                .anyMatch(InterruptedException.class::isInstance);
    }

    /** Reports a failure to the callback and then to the library. */
    private void fail(Exception failure, Event event, ConsumeOptions options) {
        Throwable signal = chain(failure).filter(Worker::isSignal).findFirst().orElse(null);
        Throwable error = signal == null ? failure : cause(signal, signal);
        try {
            options.onError.accept(failure, event);
        } catch (RetryLaterException | ParkEventException e) {
            signal = e;
            error = cause(e, error);
        }
        int outcome =
                signal instanceof RetryLaterException
                        ? Abi.HANDLER_RETRY_LATER
                        : signal == null ? Abi.HANDLER_FAILED : Abi.HANDLER_PARK;
        byte[] errorType = error.getClass().getName().getBytes(StandardCharsets.UTF_8);
        Failure.check(Native.subscriptionSettle(source.handle(), outcome, errorType));
    }

    private static boolean isSignal(Throwable error) {
        return error instanceof RetryLaterException || error instanceof ParkEventException;
    }

    /** Returns the error that a signal wraps, or the fallback if there is none. */
    private static Throwable cause(Throwable signal, Throwable fallback) {
        return chain(signal).filter(error -> !isSignal(error)).findFirst().orElse(fallback);
    }

    private static Stream<Throwable> chain(Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(MAX_CAUSES);
    }

    /** Commits the settled events and releases the partitions. */
    @Override
    public void close() {
        try {
            if (!isHandling) {
                Failure.check(
                        Native.subscriptionSettle(source.handle(), Abi.HANDLER_STOPPED, null));
            }
            Waiting.runThrough(
                    (queue, tag) -> Native.subscriptionLeave(source.handle(), queue, tag));
        } finally {
            source.close();
        }
    }
}

package com.kimberlite;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * The future of an operation.
 *
 * <p>Completing it early, with {@code cancel}, {@code orTimeout} or otherwise, cancels the
 * operation in the library.
 */
final class Call<T> extends CompletableFuture<T> implements Completions.Receiver {
    private final Operation<T> operation;
    private final Executor executor;
    private final boolean write;
    private volatile long id;

    /** Whether the time of a write's {@code orTimeout} has passed. */
    private volatile boolean expired;

    /** The completion, once it has arrived. */
    private volatile Completion arrived;

    /** Whether the completion has been handled, by the executor or at a timeout. */
    private final AtomicBoolean taken = new AtomicBoolean();

    private Call(Operation<T> operation, Executor executor, boolean write) {
        this.write = write;
        this.operation = operation;
        this.executor = executor;
    }

    /** Starts an operation. If that fails, the future fails, as with any other error. */
    static <T> CompletableFuture<T> start(Operation<T> operation, Executor executor) {
        return new Call<>(operation, executor, false).submit();
    }

    /** Starts an append or a transaction. */
    static <T> CompletableFuture<T> startWrite(Operation<T> operation, Executor executor) {
        return new Call<>(operation, executor, true).submit();
    }

    private CompletableFuture<T> submit() {
        try {
            id = Completions.submit(operation, this);
        } catch (KimberliteException e) {
            completeExceptionally(e);
        }
        return this;
    }

    /**
     * At the timeout, a write is cancelled first and its future completes with the library's
     * response, which is either the result or the key for a retry.
     */
    @Override
    public CompletableFuture<T> orTimeout(long timeout, TimeUnit unit) {
        if (!write) {
            return super.orTimeout(timeout, unit);
        }
        CompletableFuture<Void> timer = new CompletableFuture<>();
        var unusedExpiry = timer.completeOnTimeout(null, timeout, unit).thenRun(this::expire);
        var unusedCleanup = whenComplete((value, error) -> timer.complete(null));
        return this;
    }

    /** A timeout must not depend on the program's executor, which may be busy. */
    private void expire() {
        if (isDone()) {
            return;
        }
        expired = true;
        Native.cancel(id);
        Completion completion = arrived;
        if (completion != null) {
            finish(completion);
        }
    }

    @Override
    public void completed(Completion completion) {
        arrived = completion;
        if (expired) {
            // The JDK's timer thread runs it, as it does for every other timeout.
            CompletableFuture.delayedExecutor(0, TimeUnit.SECONDS, Runnable::run)
                    .execute(() -> finish(completion));
            return;
        }
        // A dependent stage may wait for other calls, whose completions only this thread delivers.
        Executors.dispatch(executor, () -> finish(completion));
    }

    private void finish(Completion completion) {
        if (!taken.compareAndSet(false, true)) {
            return;
        }
        if (isDone()) {
            operation.abandon(completion);
            return;
        }
        try {
            T value = operation.finish(completion);
            if (!super.complete(value) && value instanceof AutoCloseable unwanted) {
                unwanted.close();
            }
        } catch (CallCancelledException e) {
            super.completeExceptionally(expired ? new AppendTimeoutException(e) : e);
        } catch (Throwable e) {
            super.completeExceptionally(e);
        }
    }

    private boolean stopped(boolean now) {
        long running = id;
        if (now && running != 0) {
            Native.cancel(running);
        }
        return now;
    }

    @Override
    public boolean complete(T value) {
        return stopped(super.complete(value));
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        return stopped(super.completeExceptionally(error));
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
        return stopped(super.cancel(mayInterruptIfRunning));
    }

    @Override
    public <U> CompletableFuture<U> newIncompleteFuture() {
        return new Dependent<>(executor);
    }

    @Override
    public Executor defaultExecutor() {
        return executor;
    }

    /**
     * A dependent stage, such as one from {@code thenApplyAsync}. It uses the same executor,
     * because with two processors the common pool would start a thread for each stage.
     */
    static final class Dependent<T> extends CompletableFuture<T> {
        private final Executor executor;

        Dependent(Executor executor) {
            this.executor = executor;
        }

        @Override
        public <U> CompletableFuture<U> newIncompleteFuture() {
            return new Dependent<>(executor);
        }

        @Override
        public Executor defaultExecutor() {
            return executor;
        }
    }
}

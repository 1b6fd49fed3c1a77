package com.kimberlite;

import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/** The default executor, which completes futures. */
final class Executors {
    private Executors() {}

    /** Created on first use. Its threads are daemons, and end when they are idle. */
    private static final class Common {
        private static final AtomicInteger COUNT = new AtomicInteger();

        // If a stage waits for another future, the pool starts another thread, so that stages
        // cannot deadlock, as they could with a fixed number of threads.
        static final ForkJoinPool POOL =
                new ForkJoinPool(
                        Math.max(2, Runtime.getRuntime().availableProcessors()),
                        Common::thread,
                        null,
                        true);

        private static ForkJoinWorkerThread thread(ForkJoinPool pool) {
            ForkJoinWorkerThread thread =
                    ForkJoinPool.defaultForkJoinWorkerThreadFactory.newThread(pool);
            thread.setName("kimberlite-futures-" + COUNT.incrementAndGet());
            return thread;
        }
    }

    /**
     * Runs a task exactly once, outside this call. The default executor takes over if the given one
     * rejects the task or runs it directly.
     */
    static void dispatch(Executor executor, Runnable task) {
        Dispatch dispatch = new Dispatch(task);
        try {
            executor.execute(dispatch);
        } catch (Throwable e) {
            dispatch.elsewhere();
        }
        dispatch.returned = true;
    }

    private static final class Dispatch implements Runnable {
        private final Thread caller = Thread.currentThread();
        private final Runnable task;

        /**
         * An executor may throw and still run the task: ForkJoinPool queues it before it starts a
         * thread.
         */
        private final AtomicBoolean started = new AtomicBoolean();

        /** Only the calling thread uses this. */
        private boolean returned;

        Dispatch(Runnable task) {
            this.task = task;
        }

        @Override
        public void run() {
            if (Thread.currentThread().equals(caller) && !returned) {
                elsewhere();
            } else {
                once();
            }
        }

        void elsewhere() {
            try {
                common().execute(this::once);
            } catch (RejectedExecutionException | OutOfMemoryError e) {
                once();
            }
        }

        private void once() {
            if (started.compareAndSet(false, true)) {
                task.run();
            }
        }
    }

    static Executor orCommon(Executor chosen) {
        return chosen == null ? common() : chosen;
    }

    static Executor common() {
        return Common.POOL;
    }
}

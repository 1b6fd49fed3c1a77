using System;
using System.Runtime.InteropServices;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>Completes one call at a time without a switch to the thread pool: the thread that
    /// receives the completion also runs the caller's continuation.</summary>
    /// <remarks>A continuation may block, so a pending call always has a thread of its lane that is
    /// not running one. Sequential calls all use the first lane, and still stay on one thread,
    /// because Linux wakes the most recent waiter. Calls that find no free lane use
    /// <see cref="Completions"/>.</remarks>
    internal sealed unsafe class CallLane
    {
        internal const string ThreadName = "kimberlite-calls";
        internal const int Count = 8;
        internal const int MaxThreads = 2;

        private static readonly CallLane[] Lanes =
            Array.ConvertAll(new int[Count], _ => new CallLane());

        private readonly object gate = new object();
        private IntPtr queue;
        private volatile Completions.IReceiver? pending;

        /// <summary>A call holds the queue twice: until its submission returns, and until it
        /// completes. A submitting thread therefore never runs another call's
        /// continuation.</summary>
        private int holds;
        private volatile int threads;

        /// <summary>The number of threads that are running continuations.</summary>
        private volatile int busy;

        /// <summary>Whether any lane has a thread.</summary>
        internal static bool HasThreads => Array.Exists(Lanes, lane => lane.threads > 0);

        /// <summary>Closes the queues, which ends the threads.</summary>
        internal static void End() =>
            Array.ForEach(Lanes, lane => Native.kmb_queue_close(lane.queue, null));

        /// <summary>Reserves a free lane, if any, for a call that must then be submitted.</summary>
        internal static CallLane? Hold() => Array.Find(Lanes, lane => lane.TryHold());

        private bool TryHold()
        {
            if (Interlocked.CompareExchange(ref holds, 2, 0) != 0)
            {
                return false;
            }
            if (busy < MaxThreads && (queue != IntPtr.Zero || TryOpen()))
            {
                return true;
            }
            Volatile.Write(ref holds, 0);
            return false;
        }

        private bool TryOpen()
        {
            // The library lends a client's sockets only to its sole waiter.
            bool readsSockets =
                this == Lanes[0] && RuntimeInformation.IsOSPlatform(OSPlatform.Linux);
            IntPtr created;
            int descriptor;
            if (Native.kmb_queue_new(readsSockets ? (byte)1 : (byte)0, &created, null) != 0)
            {
                return false;
            }
            Native.kmb_queue_set_quiet(created, 1, null);
            if (readsSockets)
            {
                Native.kmb_queue_loop_fd(created, &descriptor, null);
            }
            queue = created;
            return true;
        }

        /// <summary>Submits the call that holds the queue; returns the operation's id.</summary>
        internal ulong Submit(Completions.IReceiver call, Submission submit)
        {
            ulong operation = 0;
            KmbDetail* detail = null;
            KmbCompletion completion;
            pending = call;
            try
            {
                Failure.Check(submit(queue, 0, &operation, &detail), detail);
            }
            catch
            {
                Release();
                throw;
            }
            if (Completions.Poll(queue, &completion, 1, 0) == 1)
            {
                Release();
                call.Completed(&completion);
                return operation;
            }
            lock (gate)
            {
                if (pending != null && threads == busy)
                {
                    Completions.Start(new Thread(Run) { Name = ThreadName });
                    threads++;
                }
            }
            Interlocked.Decrement(ref holds);
            return operation;
        }

        private void Release()
        {
            pending = null;
            Volatile.Write(ref holds, 0);
        }

        private void Run()
        {
            KmbCompletion completion;
            UIntPtr count;
            while (true)
            {
                bool isOpen = Native.kmb_queue_poll(
                    queue, &completion, (UIntPtr)1, Completions.IdleMs, &count, null) == 0;
                if (isOpen && count != UIntPtr.Zero)
                {
                    Complete(&completion);
                    continue;
                }
                lock (gate)
                {
                    if (!isOpen || pending == null)
                    {
                        threads--;
                        return;
                    }
                }
            }
        }

        private void Complete(KmbCompletion* completion)
        {
            Completions.IReceiver call = pending!;
            lock (gate)
            {
                pending = null;
                busy++;
            }
            Interlocked.Decrement(ref holds);
            call.Completed(completion);
            lock (gate)
            {
                busy--;
            }
        }
    }
}

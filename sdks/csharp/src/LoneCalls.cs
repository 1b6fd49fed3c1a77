using System;
using System.Runtime.InteropServices;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>Completes a call that starts while no other is pending, without a thread switch:
    /// one thread reads the response and runs the caller's continuation.</summary>
    /// <remarks>A continuation may block, so a pending lone call always has a thread that is not
    /// running one. Sequential calls still stay on one thread, because Linux wakes the most recent
    /// waiter. While all threads run continuations, calls use <see cref="Completions"/>.</remarks>
    internal static unsafe class LoneCalls
    {
        internal const string ThreadName = "kimberlite-calls";
        private const int MaxThreads = 2;

        private static readonly object Gate = new object();
        private static IntPtr queue;
        private static volatile Completions.IReceiver? pending;

        /// <summary>A call holds the queue twice: until its submission returns, and until it
        /// completes. A submitting thread therefore never runs another call's
        /// continuation.</summary>
        private static int holds;
        private static volatile int threads;

        /// <summary>The number of threads that are running continuations.</summary>
        private static volatile int busy;

        /// <summary>Whether any of its threads exists.</summary>
        internal static bool HasThreads => threads > 0;

        /// <summary>Closes the queue, which ends the threads.</summary>
        internal static void End() => Native.kmb_queue_close(queue, null);

        /// <summary>Reserves the queue for a call that must then be submitted.</summary>
        internal static bool TryHold()
        {
            if (!Completions.IsIdle || Interlocked.CompareExchange(ref holds, 2, 0) != 0)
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

        private static bool TryOpen()
        {
            bool readsSockets = RuntimeInformation.IsOSPlatform(OSPlatform.Linux);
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
        internal static ulong Submit(Completions.IReceiver call, Submission submit)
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
            lock (Gate)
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

        private static void Release()
        {
            pending = null;
            Volatile.Write(ref holds, 0);
        }

        private static void Run()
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
                lock (Gate)
                {
                    if (!isOpen || pending == null)
                    {
                        threads--;
                        return;
                    }
                }
            }
        }

        private static void Complete(KmbCompletion* completion)
        {
            Completions.IReceiver call = pending!;
            lock (Gate)
            {
                pending = null;
                busy++;
            }
            Interlocked.Decrement(ref holds);
            call.Completed(completion);
            lock (Gate)
            {
                busy--;
            }
        }
    }
}

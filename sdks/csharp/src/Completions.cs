using System;
using System.Runtime.InteropServices;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>Delivers completions of the library to the calls that wait for them.</summary>
    /// <remarks> All calls without a <see cref="CallLane"/> share one queue.
    /// If an operation completes during its submission, like most work on an embedded database, its
    /// caller receives the completion itself: no thread has to wake, and the returned task is
    /// already complete. One thread receives all other completions. It waits inside the library, so
    /// that the library never has to call into .NET. The thread ends when it has been idle for a
    /// while, so that it prevents neither the process from exiting nor Unity's editor from
    /// unloading.
    /// </remarks>
    internal static unsafe class Completions
    {
        private const int AtOnce = 64;
        private const int OwnAtOnce = 4;
        internal const ulong IdleMs = 1_000;

        private static readonly object Gate = new object();
        private static IntPtr queue;

        /// <summary>The number of submitted operations whose completions have not been
        /// received.</summary>
        private static int underWay;

        /// <summary>1 while the thread runs.</summary>
        private static int running;

        /// <summary>Receives a completion.</summary>
        internal interface IReceiver
        {
            void Completed(KmbCompletion* completion);
        }

        /// <summary>The queue, created on first use.</summary>
        internal static IntPtr Queue
        {
            get
            {
                IntPtr made = Volatile.Read(ref queue);
                return made != IntPtr.Zero ? made : MakeQueue();
            }
        }

        private static IntPtr MakeQueue()
        {
            LibraryLoader.Load();
            lock (Gate)
            {
                if (queue == IntPtr.Zero)
                {
                    IntPtr made;
                    KmbDetail* detail;
                    Failure.Check(Native.kmb_queue_new(0, &made, &detail), detail);
                    Failure.Check(Native.kmb_queue_set_quiet(made, 1, &detail), detail);
                    Volatile.Write(ref queue, made);
                }
                return queue;
            }
        }

        /// <summary>Whether a thread waits inside the library.</summary>
        internal static bool IsWaiting => Volatile.Read(ref running) != 0;

        /// <summary>Closes the queue, which ends the thread; further calls get CLOSED.</summary>
        internal static void End() => Native.kmb_queue_close(queue, null);

        /// <summary>Creates the tag that identifies the receiver of a completion.</summary>
        internal static ulong Expect(IReceiver receiver)
        {
            Interlocked.Increment(ref underWay);
            return (ulong)(long)GCHandle.ToIntPtr(GCHandle.Alloc(receiver));
        }

        /// <summary>Removes the tag of an operation that was refused.</summary>
        internal static IReceiver Forget(ulong tag)
        {
            GCHandle handle = GCHandle.FromIntPtr((IntPtr)(long)tag);
            var receiver = (IReceiver)handle.Target!;
            handle.Free();
            Interlocked.Decrement(ref underWay);
            return receiver;
        }

        /// <summary>Receives the completions that have arrived. Call it after a submission, because
        /// the queue does not signal operations that complete during their submission.</summary>
        internal static void Drain()
        {
            KmbCompletion* batch = stackalloc KmbCompletion[OwnAtOnce];
            while (Take(batch, OwnAtOnce, 0) == OwnAtOnce)
            {
            }
        }

        /// <summary>Starts a thread, if necessary, that waits for operations which did not complete
        /// during their submission.</summary>
        internal static void Await()
        {
            if (Volatile.Read(ref running) != 0 || Interlocked.Exchange(ref running, 1) != 0)
            {
                return;
            }
            try
            {
                Start(new Thread(Run, 256 * 1024) { Name = "kimberlite-completions" });
            }
            catch
            {
                Volatile.Write(ref running, 0);
                throw;
            }
        }

        /// <summary>Starts a background thread without the caller's context, because it serves
        /// other calls too.</summary>
        internal static void Start(Thread thread)
        {
            thread.IsBackground = true;
            if (ExecutionContext.IsFlowSuppressed())
            {
                thread.Start();
                return;
            }
            using (ExecutionContext.SuppressFlow())
            {
                thread.Start();
            }
        }

        internal static int Poll(IntPtr from, KmbCompletion* batch, int most, ulong timeoutMs)
        {
            UIntPtr count;
            KmbDetail* detail;
            uint error = Native.kmb_queue_poll(
                from, batch, (UIntPtr)(uint)most, timeoutMs, &count, &detail);
            Failure.Check(error, detail);
            return (int)count;
        }

        private static int Take(KmbCompletion* batch, int most, ulong timeoutMs)
        {
            int count = Poll(queue, batch, most, timeoutMs);
            for (int i = 0; i < count; i++)
            {
                Forget(batch[i].Tag).Completed(&batch[i]);
            }
            return count;
        }

        private static void Run()
        {
            try
            {
                Work();
            }
            catch (KimberliteException e)
            {
                // An exception that leaves this thread would end the process. The next call starts
                // another thread.
                Volatile.Write(ref running, 0);
                Log.Warn(e.Message);
            }
        }

        private static void Work()
        {
            KmbCompletion* batch = stackalloc KmbCompletion[AtOnce];
            do
            {
                while (Take(batch, AtOnce, IdleMs) > 0 || Volatile.Read(ref underWay) > 0)
                {
                }
                // Whoever submitted before this line relies on the running thread, so it continues,
                // unless another one was started meanwhile.
                Interlocked.Exchange(ref running, 0);
            }
            while (Volatile.Read(ref underWay) > 0 && Interlocked.Exchange(ref running, 1) == 0);
        }
    }
}

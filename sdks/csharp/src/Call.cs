using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>Submits an operation: a function of the library with its arguments.</summary>
    internal unsafe delegate uint Submission(
        IntPtr queue, ulong tag, ulong* operation, KmbDetail** detail);

    /// <summary>Reads the result of an operation.</summary>
    internal unsafe delegate T Decoder<T>(KmbCompletion* completion);

    /// <summary>A pending operation, as the task that its caller awaits.</summary>
    /// <remarks>Continuations run on the completing thread only in a <see cref="CallLane"/>. The
    /// value is created first, so that a thread which blocks on the task does not need another
    /// thread.</remarks>
    internal sealed unsafe class Call<T> : TaskCompletionSource<T>, Completions.IReceiver
    {
        /// <summary>The object that must not be collected meanwhile.</summary>
        private readonly object owner;
        private readonly Decoder<T> decoder;

        /// <summary>Whether the value owns the result from then on; otherwise the result is
        /// freed.</summary>
        private readonly bool adopts;
        private readonly CancellationToken cancellationToken;
        private CancellationTokenRegistration registration;
        private ulong operation;
        private bool done;

        /// <summary>Runs before the caller can see that the operation failed.</summary>
        private Action? onFailure;

        private Call(
            object owner,
            Decoder<T> decoder,
            bool adopts,
            bool hasLane,
            CancellationToken cancellationToken)
            : base(hasLane ? default : TaskCreationOptions.RunContinuationsAsynchronously)
        {
            this.owner = owner;
            this.decoder = decoder;
            this.adopts = adopts;
            this.cancellationToken = cancellationToken;
        }

        /// <summary>Starts an operation whose result is copied.</summary>
        internal static Task<T> Copying(
            object owner,
            Submission submit,
            Decoder<T> decoder,
            CancellationToken cancellationToken,
            Action? onFailure = null) =>
            Start(owner, submit, decoder, false, onFailure, cancellationToken);

        /// <summary>Starts an operation whose result the value owns.</summary>
        internal static Task<T> Adopting(
            object owner,
            Submission submit,
            Decoder<T> decoder,
            CancellationToken cancellationToken) =>
            Start(owner, submit, decoder, true, null, cancellationToken);

        private static Task<T> Start(
            object owner,
            Submission submit,
            Decoder<T> decoder,
            bool adopts,
            Action? onFailure,
            CancellationToken cancellationToken)
        {
            if (cancellationToken.IsCancellationRequested)
            {
                return System.Threading.Tasks.Task.FromCanceled<T>(cancellationToken);
            }
            try
            {
                // Subscriptions may wait indefinitely, and cursors fetch ahead of their callers.
                CallLane? lane =
                    owner is Connection || owner is PageSource ? CallLane.Hold() : null;
                var call = new Call<T>(owner, decoder, adopts, lane != null, cancellationToken);
                call.onFailure = onFailure;
                ulong id = lane?.Submit(call, submit) ?? call.Submit(submit);
                if (cancellationToken.CanBeCanceled && !call.Task.IsCompleted)
                {
                    call.Watch(id);
                }
                return call.Task;
            }
            catch (Exception e)
            {
                onFailure?.Invoke();
                return System.Threading.Tasks.Task.FromException<T>(e);
            }
        }

        private ulong Submit(Submission submit)
        {
            IntPtr queue = Completions.Queue;
            ulong tag = Completions.Expect(this);
            ulong id = 0;
            KmbDetail* detail = null;
            uint error;
            try
            {
                error = submit(queue, tag, &id, &detail);
            }
            catch
            {
                Completions.Forget(tag);
                throw;
            }
            if (error != 0)
            {
                Completions.Forget(tag);
                throw Failure.Take(detail);
            }
            Completions.Drain();
            if (!Task.IsCompleted)
            {
                Completions.Await();
            }
            return id;
        }

        private void Watch(ulong id)
        {
            lock (this)
            {
                if (!done)
                {
                    operation = id;
                    registration =
                        cancellationToken.Register(call => ((Call<T>)call!).Cancel(), this);
                }
            }
        }

        /// <summary>Cancels the operation in the library, without waiting: the completion has its
        /// outcome.</summary>
        private void Cancel() => Native.kmb_cancel(operation, null);

        /// <inheritdoc/>
        public void Completed(KmbCompletion* completion)
        {
            if (cancellationToken.CanBeCanceled)
            {
                lock (this)
                {
                    done = true;
                }
                registration.Dispose();
            }
            try
            {
                if (completion->Error != 0)
                {
                    onFailure?.Invoke();
                    Fail(Failure.Take(completion->Detail));
                }
                else
                {
                    TrySetResult(Decode(completion));
                }
            }
            catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
            {
                TrySetCanceled(cancellationToken);
            }
            catch (Exception e)
            {
                TrySetException(e);
            }
            GC.KeepAlive(owner);
        }

        private T Decode(KmbCompletion* completion)
        {
            bool kept = false;
            try
            {
                T value = decoder(completion);
                kept = adopts;
                return value;
            }
            finally
            {
                if (!kept && completion->Result != IntPtr.Zero)
                {
                    Native.kmb_completion_free(completion);
                }
            }
        }

        /// <summary>A call that was cancelled with the caller's token ends like any cancelled .NET
        /// task. If an append had been sent by then, the inner exception has the key that settles
        /// it.</summary>
        private void Fail(KimberliteException error)
        {
            if (!cancellationToken.IsCancellationRequested || error.Code != Abi.ErrCancelled)
            {
                TrySetException(error);
            }
            else if (error.AppendKey == null)
            {
                TrySetCanceled(cancellationToken);
            }
            else
            {
                TrySetException(
                    new OperationCanceledException(error.Message, error, cancellationToken));
            }
        }
    }
}

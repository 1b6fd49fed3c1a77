using System;
using System.Text;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>Runs a handler as a member of a worker group. The library decides what it receives,
    /// and when.</summary>
    internal sealed class Worker : Subscription
    {
        /// <summary>Timers follow a clock that ticks up to 16 ms apart, so they can fire early. The
        /// library reports a timeout only if the handler fails after the deadline.</summary>
        private static readonly TimeSpan TimerTolerance = TimeSpan.FromMilliseconds(20);

        /// <summary>Handles the page's event at an index or, for a batch, the page.</summary>
        private readonly Func<Page, int, CancellationToken, Task> handler;
        private readonly ConsumeOptions options;

        internal Worker(
            SubscriptionBuffer buffer,
            Func<Page, int, CancellationToken, Task> handler,
            ConsumeOptions options)
            : base(buffer) => (this.handler, this.options) = (handler, options);

        internal async Task RunAsync(CancellationToken stop)
        {
            try
            {
                while (await NextPageAsync(Timeout.InfiniteTimeSpan, stop).ConfigureAwait(false)
                    is Page page)
                {
                    await HandlePageAsync(page, stop).ConfigureAwait(false);
                }
            }
            catch (OperationCanceledException) when (stop.IsCancellationRequested)
            {
                // This is the normal end.
            }
            catch (Exception e)
            {
                Task left = LeaveAsync(isStop: e is not OutOfMemoryException);
                // The first exception is the cause, so a failure to leave is only observed.
                _ = (await Task.WhenAny(left).ConfigureAwait(false)).Exception;
                throw;
            }
            await LeaveAsync(isStop: true).ConfigureAwait(false);
        }

        private static uint OutcomeOf(Exception failure) => failure switch
        {
            RetryLaterException => Abi.HandlerRetryLater,
            ParkEventException => Abi.HandlerPark,
            _ => Abi.HandlerFailed,
        };

        private static bool IsSignal(Exception failure) => OutcomeOf(failure) != Abi.HandlerFailed;

        private static string ErrorTypeOf(Exception failure) =>
            IsSignal(failure) && failure.InnerException is Exception cause
                ? ErrorTypeOf(cause)
                : failure.GetType().Name;

        /// <summary>Handles a batch, or a page's first event and those of its preview that the
        /// library delivers.</summary>
        private async Task HandlePageAsync(Page page, CancellationToken stop)
        {
            int index = 0;
            do
            {
                (uint Outcome, string? ErrorType) result = (Abi.HandlerHandled, null);
                try
                {
                    using CancellationTokenSource? deadline = StartDeadline(stop);
                    await DispatchAsync(page, index, deadline?.Token ?? stop).ConfigureAwait(false);
                }
                catch (Exception e) when (e is not OutOfMemoryException)
                {
                    stop.ThrowIfCancellationRequested();
                    result = Report(e, page[index]);
                }
                Settle(result.Outcome, result.ErrorType);
                // An event counts as running once the library returns its index.
                stop.ThrowIfCancellationRequested();
                index = NextInPage();
            }
            while (index != 0);
        }

        /// <summary>Returns the index of the last page's next event to handle, or 0 if the page
        /// must be discarded. It is always 0 for a batch.</summary>
        private unsafe int NextInPage()
        {
            if (Buffer.Connection.Closed)
            {
                return 0;
            }
            UIntPtr index = UIntPtr.Zero;
            KmbDetail* detail = null;
            uint error = Native.kmb_subscription_next_in_page(Buffer.Value, &index, &detail);
            Failure.Check(error, detail);
            return (int)index.ToUInt32();
        }

        /// <summary>Each call has its own source, so its deadline cannot cancel the next.</summary>
        private CancellationTokenSource? StartDeadline(CancellationToken stop)
        {
            if (options.HandlerTimeout == TimeSpan.Zero)
            {
                return null;
            }
            var deadline = CancellationTokenSource.CreateLinkedTokenSource(stop);
            deadline.CancelAfter(options.HandlerTimeout + TimerTolerance);
            return deadline;
        }

        private Task DispatchAsync(Page page, int index, CancellationToken token) =>
            options.OnRemoval != null && page[index].Type == SystemEventType.Removal
                ? options.OnRemoval(Notices.ParseRemovalNotice(page[index].Text), token)
                : handler(page, index, token);

        /// <summary>Reports a failure, and returns how to settle it.</summary>
        private (uint Outcome, string ErrorType) Report(Exception failure, Event failed)
        {
            if (options.OnError != null)
            {
                try
                {
                    options.OnError(failure, failed);
                }
                catch (Exception signal) when (IsSignal(signal))
                {
                    return (OutcomeOf(signal), ErrorTypeOf(signal.InnerException ?? failure));
                }
            }
            else if (!Log.HasListener)
            {
                // The exception's message could contain personal data.
                Console.Error.WriteLine(
                    $"kimberlite: a handler failed with {ErrorTypeOf(failure)} at offset "
                    + $"{failed.Offset} of stream {failed.StreamId}; set OnError for details");
            }
            return (OutcomeOf(failure), ErrorTypeOf(failure));
        }

        private unsafe void Settle(uint outcome, string? errorType)
        {
            byte[]? type = errorType == null ? null : Encoding.UTF8.GetBytes(errorType);
            fixed (byte* text = type)
            {
                KmbDetail* detail = null;
                uint error = Native.kmb_subscription_settle_with(
                    Buffer.Value, outcome, text, (UIntPtr)(type?.Length ?? 0), &detail);
                Failure.Check(error, detail);
            }
        }

        /// <summary>Commits the settled events and releases the partitions. Unless this is a stop,
        /// an unsettled event counts as a failed attempt.</summary>
        private async Task LeaveAsync(bool isStop)
        {
            if (isStop)
            {
                Settle(Abi.HandlerStopped, null);
            }
            _ = await SubmitLeave().ConfigureAwait(false);
        }

        private unsafe Task<bool> SubmitLeave() => Call<bool>.Copying(
            this,
            (queue, tag, operation, detail) => Native.kmb_submit_subscription_leave(
                Buffer.Value, queue, null, tag, operation, detail),
            completion => true,
            CancellationToken.None);
    }
}

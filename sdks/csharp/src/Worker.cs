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
        private readonly Func<Event, CancellationToken, Task> handler;
        private readonly ConsumeOptions options;

        internal Worker(
            SubscriptionBuffer buffer,
            Func<Event, CancellationToken, Task> handler,
            ConsumeOptions options)
            : base(buffer) => (this.handler, this.options) = (handler, options);

        internal async Task RunAsync(CancellationToken stop)
        {
            try
            {
                await foreach (Event one in this.WithCancellation(stop).ConfigureAwait(false))
                {
                    Exception? failure = null;
                    try
                    {
                        await DispatchAsync(one, stop).ConfigureAwait(false);
                    }
                    catch (Exception e) when (e is not OutOfMemoryException)
                    {
                        stop.ThrowIfCancellationRequested();
                        Report(e, one);
                        failure = e;
                    }
                    Settle(failure);
                }
            }
            catch (OperationCanceledException) when (stop.IsCancellationRequested)
            {
                // This is the normal end.
            }
            catch
            {
                // The first exception is the cause, so a failure to leave is only observed.
                _ = (await Task.WhenAny(LeaveAsync()).ConfigureAwait(false)).Exception;
                throw;
            }
            await LeaveAsync().ConfigureAwait(false);
        }

        private Task DispatchAsync(Event one, CancellationToken stop) =>
            options.OnRemoval != null && one.Type == SystemEventType.Removal
                ? options.OnRemoval(
                    Notices.ParseRemovalNotice(Encoding.UTF8.GetString(one.Data.Span)), stop)
                : handler(one, stop);

        private void Report(Exception failure, Event one)
        {
            if (options.OnError != null)
            {
                options.OnError(failure, one);
            }
            else if (!Log.HasListener)
            {
                // The exception's message could contain personal data.
                Console.Error.WriteLine(
                    $"kimberlite: a handler failed with {failure.GetType().Name} at offset "
                    + $"{one.Offset} of stream {one.StreamId}; set OnError for details");
            }
        }

        private unsafe void Settle(Exception? failure)
        {
            byte[]? type = failure == null ? null : Encoding.UTF8.GetBytes(failure.GetType().Name);
            fixed (byte* text = type)
            {
                KmbDetail* detail = null;
                uint error = Native.kmb_subscription_settle(
                    Buffer.Value, text, (UIntPtr)(type?.Length ?? 0), &detail);
                Failure.Check(error, detail);
            }
        }

        /// <summary>Commits the settled events and releases the partitions.</summary>
        private unsafe Task<bool> LeaveAsync() => Call<bool>.Copying(
            this,
            (queue, tag, operation, detail) => Native.kmb_submit_subscription_leave(
                Buffer.Value, queue, null, tag, operation, detail),
            completion => true,
            CancellationToken.None);
    }
}

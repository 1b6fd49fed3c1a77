using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Worker groups.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary>Joins a worker group, and calls a handler for its share of the events, one at a
        /// time on the thread pool. Each event goes to one of the group's workers, at least once
        /// and in order per subject.</summary>
        /// <param name="group">The group's name.</param>
        /// <param name="handler">Processes an event. If it fails, the event is retried, and parked
        /// after <see cref="ConsumeOptions.MaxAttempts"/>. It can throw
        /// <see cref="RetryLaterException"/> or <see cref="ParkEventException"/> instead. Its token
        /// is also cancelled after <see cref="ConsumeOptions.HandlerTimeout"/>, and the worker
        /// always waits until it has ended. For typed events, use
        /// <see cref="EventCodec{TEvent}.Handler"/>.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Stops the worker. Handlers receive it too.</param>
        /// <returns>A task that succeeds once the worker has stopped and committed.</returns>
        /// <exception cref="ClosedException">The client was disposed.</exception>
        public async Task ConsumeAsync(
            string group,
            Func<Event, CancellationToken, Task> handler,
            ConsumeOptions? options = null,
            CancellationToken cancellationToken = default)
        {
            _ = handler ?? throw new InvalidArgumentException("handler is null");
            ConsumeOptions chosen = options?.Copy() ?? new ConsumeOptions();
            if (chosen.BatchSize != 0)
            {
                throw new InvalidArgumentException("batchSize requires ConsumeBatchesAsync");
            }
            handler = TypedHandler<Event>.Select(handler, chosen);
            await WorkAsync(
                group,
                (page, index, token) => handler(page[index], token),
                chosen,
                cancellationToken).ConfigureAwait(false);
        }

        /// <summary><see cref="ConsumeAsync"/> with up to <see cref="ConsumeOptions.BatchSize"/>
        /// events in each call, by default 100.</summary>
        /// <param name="group">The group's name.</param>
        /// <param name="handler">Processes a batch. If it fails, the events are delivered again in
        /// batches of one; after <see cref="RetryLaterException"/>, they can stay together. For
        /// typed events, use <see cref="EventCodec{TEvent}.BatchHandler"/>.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Stops the worker. Handlers receive it too.</param>
        /// <returns>A task that succeeds once the worker has stopped and committed.</returns>
        /// <exception cref="ClosedException">The client was disposed.</exception>
        public async Task ConsumeBatchesAsync(
            string group,
            Func<IReadOnlyList<Event>, CancellationToken, Task> handler,
            ConsumeOptions? options = null,
            CancellationToken cancellationToken = default)
        {
            _ = handler ?? throw new InvalidArgumentException("handler is null");
            ConsumeOptions chosen = options?.Copy() ?? new ConsumeOptions();
            chosen.BatchSize = chosen.BatchSize == 0 ? Abi.DefaultBatchSize : chosen.BatchSize;
            handler = TypedHandler<IReadOnlyList<Event>>.Select(handler, chosen);
            await WorkAsync(
                group, (page, _, token) => handler(page, token), chosen, cancellationToken)
                .ConfigureAwait(false);
        }

        private async Task WorkAsync(
            string group,
            Func<Page, int, CancellationToken, Task> handler,
            ConsumeOptions chosen,
            CancellationToken cancellationToken)
        {
            _ = group ?? throw new InvalidArgumentException("group is null");
            try
            {
                using Worker worker = await Open(
                    null,
                    group,
                    chosen.ToSubscribeOptions(),
                    buffer => new Worker(buffer, handler, chosen),
                    cancellationToken).ConfigureAwait(false);
                // A backlog with a synchronous handler would otherwise block the caller.
                await Task.Run(() => worker.RunAsync(cancellationToken), CancellationToken.None)
                    .ConfigureAwait(false);
            }
            catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
            {
                // It was stopped while joining.
            }
        }
    }
}

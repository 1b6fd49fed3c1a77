using System;
using System.Diagnostics;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>An open subscription of the library, and the one buffer that all its consumers
    /// share. Events only leave the buffer synchronously, so a wait can be cancelled without losing
    /// any.</summary>
    internal sealed unsafe class SubscriptionBuffer
    {
        private readonly object gate = new object();
        private readonly Connection connection;
        private readonly Handle handle;
        private readonly bool hasLease;
        private readonly Action<SubscriptionState>? onState;
        private Page? page;
        private int taken;

        /// <summary>The place, unless events were taken from the current page.</summary>
        private Place place;
        private SubscriptionState state;

        /// <summary>Applies once the page has been taken.</summary>
        private SubscriptionState pageState;

        /// <summary>When the library must confirm the lease again, in stopwatch ticks.</summary>
        private long validUntil;

        /// <summary>Counts calls, to tell whether another followed a given one.</summary>
        private long calls;

        /// <summary>The error that ended the subscription.</summary>
        private Exception? failure;

        internal SubscriptionBuffer(
            Connection connection, IntPtr opened, bool hasLease, Action<SubscriptionState>? onState)
        {
            this.connection = connection;
            this.hasLease = hasLease;
            this.onState = onState;
            string name = hasLease ? nameof(NamedReader) : nameof(Subscription);
            handle = new Handle(name, opened, value => Native.kmb_subscription_close(value, null));
            place = Place;
        }

        internal IntPtr Value => handle.Value;

        internal bool Disposed => handle.Closed;

        internal Place Place
        {
            get
            {
                lock (gate)
                {
                    KmbPlace at;
                    // The library's place also moves past events that the filter skips.
                    if (!HasEvents && !Ended
                        && Native.kmb_subscription_place(Value, &at, null) == 0)
                    {
                        DropPage();
                        place = new Place(at);
                    }
                    return Delivered;
                }
            }
        }

        internal SubscriptionState State
        {
            get
            {
                lock (gate)
                {
                    return Ended ? SubscriptionState.Closed
                        : page != null && !HasEvents ? pageState
                        : state;
                }
            }
        }

        internal bool AtTransactionEnd
        {
            get
            {
                lock (gate)
                {
                    if (!HasEvents || taken == 0)
                    {
                        return true;
                    }
                    Event last = page![taken - 1], next = page[taken];
                    return last.Position.HasValue
                        ? last.Position != next.Position
                        : last.TimestampNs != next.TimestampNs;
                }
            }
        }

        private bool HasEvents => page != null && taken < page.Count;

        private bool Ended => failure != null || Disposed || connection.Closed;

        private Place Delivered => taken == 0
            ? place
            : page![taken - 1].NextPlace
                ?? new Place(0, place.StreamId, page[taken - 1].Offset + 1);

        /// <summary>Takes up to a number of events without waiting, and reports state
        /// changes.</summary>
        internal Attempt Take(int limit, CancellationToken cancellationToken)
        {
            while (true)
            {
                KmbDelivery delivery;
                lock (gate)
                {
                    calls++;
                    if (Ended)
                    {
                        throw Disposed || failure == null
                            ? new ClosedException("the subscription or its client is closed")
                            : failure;
                    }
                    cancellationToken.ThrowIfCancellationRequested();
                    bool valid = HasEvents && (!hasLease || Stopwatch.GetTimestamp() < validUntil);
                    delivery = valid ? new KmbDelivery { Action = Abi.DeliveryResume } : Poll();
                    if (HasEvents && delivery.Action is Abi.DeliveryPage or Abi.DeliveryResume)
                    {
                        var attempt = new Attempt { Page = page, Index = taken, Call = calls };
                        taken += Math.Min(limit, page!.Count - taken);
                        return attempt;
                    }
                }
                if (delivery.Action == Abi.DeliveryWait)
                {
                    return new Attempt { Ticket = delivery.Ticket };
                }
                if (delivery.Action == Abi.DeliveryState)
                {
                    onState?.Invoke((SubscriptionState)delivery.State);
                }
            }
        }

        /// <summary>Returns events that nobody has seen to the buffer, unless another call has
        /// followed, which they would now be out of order with.</summary>
        internal void Undo(in Attempt attempt)
        {
            lock (gate)
            {
                if (attempt.Call == calls && attempt.Page == page)
                {
                    taken = attempt.Index;
                }
            }
        }

        /// <summary>Completes when another attempt may succeed, or at the timeout.</summary>
        internal Task WaitAsync(
            ulong ticket, ulong timeoutMs, CancellationToken cancellationToken) =>
            Call<bool>.Copying(
                this,
                (queue, tag, operation, detail) => Native.kmb_submit_subscription_wait(
                    Value, queue, ticket, timeoutMs, tag, operation, detail),
                completion => true,
                cancellationToken);

        /// <summary>Makes the next delivery confirm the lease first.</summary>
        internal void DoubtLease()
        {
            lock (gate)
            {
                validUntil = 0;
            }
        }

        internal void Close()
        {
            lock (gate)
            {
                handle.Close();
            }
            GC.KeepAlive(connection);
        }

        private void DropPage()
        {
            place = Delivered;
            state = page == null ? state : pageState;
            page = null;
            taken = 0;
        }

        private KmbDelivery Poll()
        {
            if (!HasEvents)
            {
                DropPage();
            }
            KmbDelivery delivery;
            KmbPage* arrived = null;
            KmbDetail* detail = null;
            long now = Stopwatch.GetTimestamp();
            try
            {
                uint error = Native.kmb_subscription_poll(
                    Value, HasEvents ? Abi.PollBuffered : 0, &delivery, &arrived, &detail);
                Failure.Check(error, detail);
                if (delivery.Action == Abi.DeliveryPage)
                {
                    page = Page.Copy(arrived);
                    pageState = (SubscriptionState)delivery.State;
                }
            }
            catch (Exception e)
            {
                failure = e;
                throw;
            }
            finally
            {
                Native.kmb_page_free(arrived);
            }
            validUntil = hasLease ? now + ((long)delivery.ValidMs * Stopwatch.Frequency / 1000) : 0;
            if (delivery.Action == Abi.DeliveryState)
            {
                state = (SubscriptionState)delivery.State;
            }
            if (!HasEvents)
            {
                place = new Place(new KmbPlace
                {
                    Position = delivery.Position,
                    StreamId = delivery.StreamId,
                    Offset = delivery.Offset,
                });
            }
            return delivery;
        }

        /// <summary>The events of a page from an index on or, without a page, a ticket to wait
        /// with.</summary>
        internal readonly struct Attempt
        {
            internal Page? Page { get; init; }

            internal int Index { get; init; }

            internal long Call { get; init; }

            internal ulong Ticket { get; init; }
        }
    }
}

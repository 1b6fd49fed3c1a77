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
        private const ulong OfferCheckMs = 50;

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

        /// <summary>The last event that was taken, if its consumer may have stopped waiting for
        /// it.</summary>
        private Offer? offer;

        /// <summary>A page that an undone offer has displaced; it comes next.</summary>
        private (Page Page, SubscriptionState State)? displaced;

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

        internal Connection Connection => connection;

        internal IntPtr Value => handle.Value;

        internal bool Disposed => handle.Closed;

        internal Place Place
        {
            get
            {
                lock (gate)
                {
                    if (offer != null)
                    {
                        return offer.Place;
                    }
                    KmbPlace at;
                    // The library's place also moves past events that the filter skips.
                    if (!HasEvents && !Ended && displaced == null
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
        /// changes. If the caller may be gone, the events are only offered: see
        /// <see cref="Accept"/> and <see cref="Undo"/>.</summary>
        internal Attempt Take(int limit, CancellationToken cancellationToken, bool offers = false)
        {
            while (true)
            {
                KmbDelivery delivery;
                lock (gate)
                {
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
                        if (limit > 0)
                        {
                            offer = offers
                                ? new Offer { Place = Delivered, PageState = pageState }
                                : null;
                        }
                        var attempt = new Attempt { Page = page, Index = taken, Offer = offer };
                        taken += Math.Min(limit, page!.Count - taken);
                        return attempt;
                    }
                    if (delivery.Action == Abi.DeliveryWait)
                    {
                        return (SubscriptionState)delivery.State == SubscriptionState.Closed
                            ? new Attempt { IsEnd = true }
                            : new Attempt { Ticket = delivery.Ticket, Offer = offer };
                    }
                }
                if (delivery.Action == Abi.DeliveryState)
                {
                    onState?.Invoke((SubscriptionState)delivery.State);
                }
            }
        }

        /// <summary>Records that an offered event has reached its consumer.</summary>
        internal void Accept(in Attempt attempt)
        {
            lock (gate)
            {
                offer = offer == attempt.Offer ? null : offer;
            }
        }

        /// <summary>Returns an offered event to the buffer, unless a later one has been taken,
        /// which it would now be out of order with.</summary>
        internal void Undo(in Attempt attempt)
        {
            lock (gate)
            {
                if (offer == null || offer != attempt.Offer)
                {
                    return;
                }
                if (page != null && page != attempt.Page)
                {
                    displaced = (page, pageState);
                }
                (page, taken) = (attempt.Page, attempt.Index);
                (place, pageState) = (offer.Place, offer.PageState);
                (offer, validUntil) = (null, 0);
            }
        }

        /// <summary>Completes when another attempt may succeed, or at the timeout.</summary>
        internal Task WaitAsync(
            Attempt attempt, ulong timeoutMs, CancellationToken cancellationToken)
        {
            // The library cannot wake a waiter when an offer is undone.
            ulong waitMs = attempt.Offer == null ? timeoutMs : Math.Min(timeoutMs, OfferCheckMs);
            return Call<bool>.Copying(
                this,
                (queue, tag, operation, detail) => Native.kmb_submit_subscription_wait(
                    Value, queue, attempt.Ticket, waitMs, tag, operation, detail),
                completion => true,
                cancellationToken);
        }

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
                if (displaced != null)
                {
                    (page, pageState) = displaced.Value;
                    displaced = null;
                }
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

        /// <summary>What the buffer restores if an offered event is returned.</summary>
        internal sealed class Offer
        {
            internal Place Place { get; init; }

            internal SubscriptionState PageState { get; init; }
        }

        /// <summary>The events of a page from an index on or, without a page, a ticket to wait
        /// with.</summary>
        internal readonly struct Attempt
        {
            internal Page? Page { get; init; }

            internal int Index { get; init; }

            /// <summary>The offer that was open after this attempt.</summary>
            internal Offer? Offer { get; init; }

            internal ulong Ticket { get; init; }

            /// <summary>Whether a bounded subscription has delivered everything.</summary>
            internal bool IsEnd { get; init; }
        }
    }
}

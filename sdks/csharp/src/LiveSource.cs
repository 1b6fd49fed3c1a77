using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>A subscription of the library: to one stream, to all, or as a named
    /// reader.</summary>
    internal sealed unsafe class LiveSource : PageSource
    {
        private readonly KmbCallOptions options;

        /// <summary>The last place that is known here, because a closed handle gives
        /// none.</summary>
        private Place known;

        internal LiveSource(
            Connection connection, KmbCallOptions options, string name, IntPtr subscription)
            : base(
                connection,
                new Handle(name, subscription, value => Native.kmb_subscription_close(value, null)),
                Native.kmb_submit_subscription_next)
        {
            this.options = options;
            known = CurrentPlace();
        }

        /// <summary>The place after the last page that was taken.</summary>
        internal Place CurrentPlace()
        {
            KmbPlace place;
            KmbDetail* detail = null;
            uint error = Native.kmb_subscription_place(Value, &place, &detail);
            GC.KeepAlive(this);
            if (error == 0)
            {
                return known = new Place(place);
            }
            KimberliteException failure = Failure.Take(detail);
            return failure is ClosedException ? known : throw failure;
        }

        /// <summary>The place at an event of this subscription, or some offsets behind
        /// it.</summary>
        internal Place PlaceOf(Event one, int behind) =>
            new Place(one.Position ?? 0, one.StreamId ?? known.StreamId, one.Offset + behind);

        internal Task CommitAsync(Place place, CancellationToken cancellationToken) =>
            Call<bool>.Copying(
                this,
                (queue, tag, operation, detail) =>
                {
                    KmbPlace reached = place.ToNative();
                    KmbCallOptions used = options;
                    return Native.kmb_submit_named_reader_commit(
                        Value, queue, &reached, &used, tag, operation, detail);
                },
                completion => true,
                cancellationToken);

        protected override Page Received(Page page)
        {
            if (page.Count > 0)
            {
                known = PlaceOf(page[page.Count - 1], 1);
            }
            return page;
        }
    }
}

using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>An open reader of the library, which returns the pages of a stream.</summary>
    internal sealed unsafe class PageSource : IDisposable
    {
        /// <summary>Keeps the connection open as long as this object is in use.</summary>
        private readonly Connection connection;
        private readonly StreamId? stream;
        private readonly Handle handle;

        internal PageSource(Connection connection, StreamId? stream, IntPtr reader)
        {
            this.connection = connection;
            this.stream = stream;
            // No warning: leaving the loop closes it, and it is rarely abandoned in another way.
            handle = new Handle(null, reader, value => Native.kmb_reader_close(value, null));
        }

        /// <summary>Returns a copy of the next page; null at the end.</summary>
        internal Task<Page?> NextAsync(CancellationToken cancellationToken) =>
            connection.Trace("read", stream).Around(Call<Page?>.Copying(
                this,
                Submit,
                completion => completion->Result == IntPtr.Zero
                    ? null
                    : Page.Copy((KmbPage*)completion->Result),
                cancellationToken));

        /// <summary>Returns the next page in the library's memory; null at the end.</summary>
        internal Task<LentPage?> LendAsync(CancellationToken cancellationToken) =>
            connection.Trace("read", stream).Around(Call<LentPage?>.Adopting(
                this,
                Submit,
                completion => completion->Result == IntPtr.Zero
                    ? null
                    : new LentPage(completion->Result),
                cancellationToken));

        private uint Submit(IntPtr queue, ulong tag, ulong* operation, KmbDetail** detail) =>
            Native.kmb_submit_reader_next(handle.Value, queue, tag, operation, detail);

        public void Dispose()
        {
            handle.Close();
            GC.KeepAlive(connection);
        }
    }
}

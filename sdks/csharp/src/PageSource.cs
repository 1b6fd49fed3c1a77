using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>A source of pages: a reader that goes to the current end of a stream, or a
    /// subscription.</summary>
    internal unsafe class PageSource
    {
        /// <summary>Submits the wait for the next page.</summary>
        internal delegate uint Next(
            IntPtr source,
            IntPtr queue,
            ulong timeoutMs,
            ulong tag,
            ulong* operation,
            KmbDetail** detail);

        /// <summary>Keeps the connection open as long as this object is in use.</summary>
        private readonly Connection connection;
        private readonly Handle handle;
        private readonly Next next;

        internal PageSource(Connection connection, Handle handle, Next next)
        {
            this.connection = connection;
            this.handle = handle;
            this.next = next;
        }

        internal bool Closed => handle.Closed;

        protected IntPtr Value => handle.Value;

        internal static PageSource Reader(Connection connection, IntPtr reader) => new PageSource(
            connection,
            // No warning: leaving the loop closes it, and it is rarely abandoned in another way.
            new Handle(null, reader, value => Native.kmb_reader_close(value, null)),
            // The deadline that the reader was created with applies to its pages.
            (source, queue, timeoutMs, tag, operation, detail) =>
                Native.kmb_submit_reader_next(source, queue, tag, operation, detail));

        /// <summary>Returns a copy of the next page; null at the end, or if none arrives in
        /// time.</summary>
        internal Task<Page?> NextAsync(ulong timeoutMs, CancellationToken cancellationToken) =>
            Call<Page?>.Copying(
                this,
                Submit(timeoutMs),
                completion => completion->Result == IntPtr.Zero
                    ? null
                    : Received(Page.Copy((KmbPage*)completion->Result)),
                cancellationToken);

        /// <summary>Sees each copied page before its caller does.</summary>
        protected virtual Page Received(Page page) => page;

        /// <summary>Returns the next page in the library's memory; null at the end.</summary>
        internal Task<LentPage?> LendAsync(CancellationToken cancellationToken) =>
            Call<LentPage?>.Adopting(
                this,
                Submit(0),
                completion => completion->Result == IntPtr.Zero
                    ? null
                    : new LentPage(completion->Result),
                cancellationToken);

        private Submission Submit(ulong timeoutMs) => (queue, tag, operation, detail) =>
            next(handle.Value, queue, timeoutMs, tag, operation, detail);

        internal void Close()
        {
            handle.Close();
            GC.KeepAlive(connection);
        }
    }

    /// <summary>A page in the library's memory, until it is returned.</summary>
    internal sealed unsafe class LentPage
    {
        private readonly Handle handle;

        internal LentPage(IntPtr page) =>
            handle = new Handle(null, page, value => Native.kmb_page_free((KmbPage*)value));

        /// <summary>Passes the page to a function, and then returns it.</summary>
        internal void Show(Action<Page> body)
        {
            var page = (KmbPage*)handle.Value;
            var part = new LentPart(page);
            try
            {
                var parts = (int)page->Count == 0 ? Array.Empty<PagePart>() : new[] { part };
                body(new Page(page, parts));
            }
            finally
            {
                part.End();
                handle.Close();
            }
        }
    }
}

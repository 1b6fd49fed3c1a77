using System;
using System.Runtime.CompilerServices;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>A page that stays in the library's memory until it is disposed or collected, even
    /// after its client is closed. It is thread-safe. See <see cref="Page.Retain"/>.</summary>
    public sealed class RetainedPage : IDisposable
    {
        private readonly object gate = new object();

        /// <summary>A <see cref="LentPage"/>, a <see cref="Page"/> that is already a copy, or null
        /// once disposed.</summary>
        private object? content;

        internal RetainedPage(object content) => this.content = content;

        /// <summary>Passes the page to a function, without copying it. The page and its events are
        /// valid on this thread until the function returns, even if this object is disposed
        /// meanwhile.</summary>
        /// <param name="body">The function.</param>
        public void Use(Action<Page> body)
        {
            LentPage.CheckBody(body);
            object used;
            lock (gate)
            {
                used = content ?? throw new ClosedException("the retained page is disposed");
                (used as LentPage)?.Acquire();
            }
            if (used is LentPage lent)
            {
                lent.ShowAndRelease(body);
            }
            else
            {
                body((Page)used);
            }
        }

        /// <summary>Frees the page. Disposing it again does nothing.</summary>
        public void Dispose()
        {
            lock (gate)
            {
                (content as LentPage)?.Release();
                content = null;
            }
        }
    }

    /// <summary>A page in the library's memory, which is freed after its last user.</summary>
    internal sealed unsafe class LentPage
    {
        private readonly Handle handle;
        private int users = 1;

        internal LentPage(IntPtr page) =>
            handle = new Handle(null, page, value => Native.kmb_page_free((KmbPage*)value));

        internal static void CheckBody(Action<Page> body)
        {
            if (body == null)
            {
                throw new InvalidArgumentException("body is null");
            }
            if (body.Method.IsDefined(typeof(AsyncStateMachineAttribute), false))
            {
                throw new InvalidArgumentException(
                    "body is async, but a page is only valid until it returns; use ReadPagesAsync");
            }
        }

        /// <summary>Adds a user. Only an existing user may call it.</summary>
        internal void Acquire() => Interlocked.Increment(ref users);

        internal void Release()
        {
            if (Interlocked.Decrement(ref users) == 0)
            {
                handle.Close();
            }
        }

        internal void ShowAndRelease(Action<Page> body)
        {
            var page = (KmbPage*)handle.Value;
            var part = new LentPart(this, page);
            try
            {
                body(new Page(page, new PagePart[] { part }));
            }
            finally
            {
                part.End();
                Release();
            }
        }
    }
}

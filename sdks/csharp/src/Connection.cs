using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>An open client of the library, which <see cref="KimberliteClient"/>s with different
    /// deadlines share.</summary>
    internal sealed unsafe class Connection
    {
        private readonly Handle handle;

        /// <summary>For a client that acts for a person, the connected one, which it keeps
        /// open.</summary>
        private readonly Connection? connected;
        private Task closing = Task.CompletedTask;

        internal Connection(IntPtr client) =>
            handle = new Handle(nameof(KimberliteClient), client, CloseInBackground);

        private Connection(IntPtr acting, Connection connected)
        {
            // No warning: users need not close it. Closing it never waits.
            handle = new Handle(null, acting, value => Native.kmb_client_close(value, 0, null));
            this.connected = connected;
        }

        /// <summary>The connected client, which has the next three properties.</summary>
        internal Connection Root => connected ?? this;

        internal long TenantId { get; init; }

        /// <summary>The client's address; null if it has several.</summary>
        internal string? Address { get; init; }

        internal Tracer? Tracer { get; set; }

        /// <summary>Starts a call's span, if the client is instrumented.</summary>
        internal ICallSpan? Trace(string operation, StreamId? stream = null, string? sql = null) =>
            Root.Tracer?.Invoke(operation, stream, sql);

        internal IntPtr Value => handle.Value;

        /// <summary>Whether the connected client is closed.</summary>
        internal bool Closed => (connected ?? this).handle.Closed;

        /// <summary>The same client on behalf of a person.</summary>
        internal Connection ActingFor(string user, string? purpose)
        {
            byte[] name = Text.Utf8(user, nameof(user));
            byte[] why = Text.Utf8(purpose ?? "", nameof(purpose));
            IntPtr acting;
            KmbDetail* detail = null;
            fixed (byte* nameStart = name, whyStart = why)
            {
                uint error = Native.kmb_client_acting_for(
                    Value, nameStart, (UIntPtr)name.Length, whyStart, (UIntPtr)why.Length,
                    &acting, &detail);
                Failure.Check(error, detail);
            }
            GC.KeepAlive(this);
            return new Connection(acting, connected ?? this);
        }

        private static void CloseInBackground(IntPtr client)
        {
            // The library closes a client that is no longer used in the background.
            var forgotten = new KmbCompletion { Kind = Abi.CompletionConnect, Result = client };
            Native.kmb_completion_free(&forgotten);
        }

        /// <summary>Closes the client; closing it again waits for the same completion.</summary>
        internal Task CloseAsync(ulong timeoutMs)
        {
            lock (handle)
            {
                if (handle.Release())
                {
                    // Callers share this task, so it must not use a lane, where its continuations
                    // could block each other. With this owner, it never does.
                    closing = Call<bool>.Copying(
                        handle,
                        (queue, tag, operation, detail) => Native.kmb_submit_close(
                            handle.Value, queue, timeoutMs, tag, operation, detail),
                        completion => true,
                        CancellationToken.None);
                }
                return closing;
            }
        }

        /// <summary>Closes the client and waits on this thread, inside the library, without needing
        /// another .NET thread.</summary>
        internal void Close()
        {
            if (handle.Release())
            {
                KmbDetail* detail;
                uint error = Native.kmb_client_close(handle.Value, Abi.CloseTimeoutMs, &detail);
                if (error != 0)
                {
                    Log.Warn(Failure.Take(detail).Message);
                }
            }
        }
    }
}

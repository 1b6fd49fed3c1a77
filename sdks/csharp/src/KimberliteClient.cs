using System;
using System.Runtime.InteropServices;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>A connection to a database, on a server or embedded in this process.</summary>
    /// <remarks>
    /// <para>It is thread-safe, and one is enough for a program. Every call ends within a deadline:
    /// the client's (30 s), or that of <see cref="WithTimeout"/>. If it fails, it throws a subclass
    /// of <see cref="KimberliteException"/>, or an <see cref="OperationCanceledException"/> if it
    /// was cancelled.</para>
    /// <para>A call that needs neither the disk nor the network returns a completed task.
    /// A continuation that blocks delays no other call, and no call needs the caller's
    /// <see cref="SynchronizationContext"/>.</para>
    /// </remarks>
    /// <example><code>
    /// await using var client = await KimberliteClient.ConnectAsync("embedded:./clinic");
    /// StreamId visits = await client.CreateStreamAsync("visits", DataClass.Phi);
    /// await client.AppendAsync(visits, "{\"patient\": 7}");
    /// foreach (Event visit in await client.ReadAsync(visits))
    /// {
    ///     Console.WriteLine($"{visit.Offset} {visit.Text}");
    /// }
    /// </code></example>
    public sealed partial class KimberliteClient : IAsyncDisposable, IDisposable
    {
        private readonly Connection connection;

        /// <summary>The options of each call.</summary>
        private readonly KmbCallOptions callOptions;

        private KimberliteClient(Connection connection, KmbCallOptions callOptions)
        {
            this.connection = connection;
            this.callOptions = callOptions;
        }

        internal Connection Connection => connection;

        /// <summary>The version of the native library, such as <c>0.1.0</c>.</summary>
        public static unsafe string LibraryVersion
        {
            get
            {
                LibraryLoader.Load();
                return Marshal.PtrToStringAnsi((IntPtr)Native.kmb_version())!;
            }
        }

        /// <summary>Connects as tenant 1 and without a token.</summary>
        /// <param name="address">As for <see cref="KimberliteOptions.Addresses"/>.</param>
        /// <param name="cancellationToken">Cancels the connecting.</param>
        /// <returns>The client, which must be disposed.</returns>
        /// <exception cref="ConnectionFailedException">No server can be reached.</exception>
        public static Task<KimberliteClient> ConnectAsync(
            string address, CancellationToken cancellationToken = default) =>
            ConnectAsync(new KimberliteOptions(address), cancellationToken);

        /// <summary>Connects to the first address that responds.</summary>
        /// <param name="options">Addresses, tenant, token and more.</param>
        /// <param name="cancellationToken">Cancels the connecting.</param>
        /// <returns>The client, which must be disposed.</returns>
        /// <exception cref="ConnectionFailedException">No server can be reached.</exception>
        public static unsafe Task<KimberliteClient> ConnectAsync(
            KimberliteOptions options, CancellationToken cancellationToken = default)
        {
            long tenantId = options?.TenantId ?? 1;
            string? address = options?.Addresses?.Count == 1 ? options.Addresses[0] : null;
            return Call<KimberliteClient>.Adopting(
                options!,
                (queue, tag, operation, detail) =>
                {
                    IntPtr built = (options
                        ?? throw new InvalidArgumentException("options is null")).Build();
                    try
                    {
                        return Native.kmb_submit_connect(built, queue, tag, operation, detail);
                    }
                    finally
                    {
                        Native.kmb_options_free(built);
                    }
                },
                completion => new KimberliteClient(
                    new Connection(completion->Result) { TenantId = tenantId, Address = address },
                    default),
                cancellationToken);
        }

        /// <summary>Returns this client with another deadline for each call.</summary>
        /// <param name="timeout">The deadline.</param>
        /// <returns>A client that shares this one's connection; disposing either closes
        /// it.</returns>
        public KimberliteClient WithTimeout(TimeSpan timeout)
        {
            if (timeout <= TimeSpan.Zero)
            {
                throw new InvalidArgumentException($"timeout is {timeout}; it must be positive");
            }
            KmbCallOptions changed = callOptions;
            changed.TimeoutMs = Times.Ms(timeout);
            return new KimberliteClient(connection, changed);
        }

        /// <summary>Returns this client with a minimum position for reads and queries, such as the
        /// position of another client's append.</summary>
        /// <param name="position">The position.</param>
        /// <returns>A client that shares this one's connection; disposing either closes
        /// it.</returns>
        public KimberliteClient WithMinPosition(long position)
        {
            KmbCallOptions changed = callOptions;
            changed.MinPosition = Times.Count(position, nameof(position));
            return new KimberliteClient(connection, changed);
        }

        /// <summary>Returns this client with reads and queries that may return older data, from a
        /// member that lags behind.</summary>
        /// <returns>A client that shares this one's connection; disposing either closes
        /// it.</returns>
        public KimberliteClient WithStaleReads()
        {
            KmbCallOptions changed = callOptions;
            changed.Flags |= Abi.CallStale;
            return new KimberliteClient(connection, changed);
        }

        /// <summary>Returns this client on behalf of a person, who is recorded with what it writes,
        /// and in <c>_audit</c> with what it reads. It sends nothing, so it is cheap to create for
        /// each request.</summary>
        /// <param name="user">The person's name or id.</param>
        /// <param name="purpose">Why, such as <c>treatment</c>; null for no purpose.</param>
        /// <returns>A client that shares this one's connection. It need not be disposed, and
        /// disposing it ends nothing else.</returns>
        public KimberliteClient ActingFor(string user, string? purpose = null) =>
            new KimberliteClient(connection.ActingFor(user, purpose), callOptions);

        /// <summary>Ends every pending call with <see cref="ClosedException"/> and closes the
        /// client; throws an exception if that fails. An embedded database is closed with its last
        /// client.</summary>
        /// <param name="timeout">How long to wait; 5 s by default.</param>
        /// <returns>A task that completes when it is closed.</returns>
        /// <exception cref="TimedOutException">The database needs longer, and finishes in the
        /// background.</exception>
        public Task CloseAsync(TimeSpan? timeout = null) =>
            connection.CloseAsync(timeout is TimeSpan limit ? Times.Ms(limit) : Abi.CloseTimeoutMs);

        /// <summary>Closes the client like <see cref="CloseAsync"/>, but logs errors. Closing it
        /// again does nothing.</summary>
        /// <returns>A task that completes when it is closed.</returns>
        public ValueTask DisposeAsync() => new ValueTask(DisposedAsync(connection));

        private static async Task DisposedAsync(Connection connection)
        {
            try
            {
                await connection.CloseAsync(Abi.CloseTimeoutMs).ConfigureAwait(false);
            }
            catch (KimberliteException e)
            {
                Log.Warn(e.Message);
            }
        }

        /// <summary>Closes the client like <see cref="DisposeAsync"/>, and waits on this
        /// thread.</summary>
        public void Dispose() => connection.Close();
    }
}

using System;
using System.Threading.Tasks;

namespace Kimberlite.Client.Testing
{
    /// <summary>An in-memory database for one test, which lasts until it is disposed.</summary>
    /// <example><code>
    /// await using var database = await TestDatabase.OpenAsync();
    /// StreamId visits = await database.Client.CreateStreamAsync("visits", DataClass.Phi);
    /// </code></example>
    public sealed class TestDatabase : IAsyncDisposable, IDisposable
    {
        private TestDatabase(string address, KimberliteClient client)
        {
            Address = address;
            Client = client;
        }

        /// <summary>Its address within this process, for the program that is tested.</summary>
        public string Address { get; }

        /// <summary>A client for its tenant 1.</summary>
        public KimberliteClient Client { get; }

        /// <summary>Opens an empty database that no other test can access. It allows
        /// erasure.</summary>
        /// <returns>The database, which must be disposed.</returns>
        public static async Task<TestDatabase> OpenAsync()
        {
            string address = $"memory:test-{Guid.NewGuid():N}?allow_removal=lazy";
            var client = await KimberliteClient.ConnectAsync(address).ConfigureAwait(false);
            return new TestDatabase(address, client);
        }

        /// <summary>Another client of the same database.</summary>
        /// <param name="tenantId">Its tenant, which is created.</param>
        /// <returns>The client, which must be disposed.</returns>
        public Task<KimberliteClient> ConnectAsync(long tenantId = 1) =>
            KimberliteClient.ConnectAsync(new KimberliteOptions(Address) { TenantId = tenantId });

        /// <summary>Closes <see cref="Client"/>; the database is removed with its last
        /// client.</summary>
        /// <returns>A task that completes when it is closed.</returns>
        public ValueTask DisposeAsync() => Client.DisposeAsync();

        /// <summary>Closes <see cref="Client"/>; the database is removed with its last
        /// client.</summary>
        public void Dispose() => Client.Dispose();
    }
}

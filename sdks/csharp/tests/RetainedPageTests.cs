using System;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of pages that stay in the library's memory.</summary>
    public sealed class RetainedPageTests
    {
        /// <summary>A retained page outlives its loop and its client, and no use reaches freed
        /// memory.</summary>
        [Test]
        public async Task LifetimesAreChecked()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, new NewEvent("a", type: "t"));
            Page lent = null!;
            RetainedPage kept = null!;
            await client.ForEachPageAsync(stream, page => (lent, kept) = (page, page.Retain()));
            Check.Throws<InvalidOperationException>(() => lent.Retain());
            client.Dispose();
            GC.Collect();
            GC.WaitForPendingFinalizers();
            ReadOnlyMemory<byte> escaped = default;
            await Task.Run(() => kept.Use(page =>
            {
                kept.Dispose();
                kept.Dispose();
                Check.Equal("at", page[0].Text + page[0].Type);
                escaped = page[0].Data;
            }));
            Check.Throws<InvalidOperationException>(() => escaped.ToArray());
            Check.Throws<ClosedException>(() => kept.Use(page => { }));
        }
    }
}

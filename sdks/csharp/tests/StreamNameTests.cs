using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Reading and appending by stream name.</summary>
    public sealed class StreamNameTests
    {
        /// <summary>A name selects the same stream as its id, with the same options.</summary>
        [Test]
        public async Task NamesSelectStreams()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            StreamId stream = await client.CreateStreamAsync("café", DataClass.NonPhi);
            var first = new AppendOptions { ExpectedOffset = 0 };
            await client.AppendNamedAsync("café", new[] { "a", "b", "c" }, first);
            await Check.ThrowsAsync<OffsetMismatchException>(
                () => client.AppendNamedAsync("café", "a", first));
            Check.Equal(3, (await client.ReadAsync(stream)).Count);
            var two = new ReadOptions { MaxEvents = 2, Backwards = true };
            Check.Equal(2, (await client.ReadNamedAsync("café", two)).Count);
            string all = "";
            await foreach (Event one in client.ReadAllNamedAsync("café", two))
            {
                all += one.Text;
            }
            Check.Equal("cba", all);
        }
    }
}

using System;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Commit times and ids tell an event from another at the same offset.</summary>
    public sealed class IdentityTests
    {
        /// <summary>Only an event with an origin has an identity.</summary>
        [Test]
        public async Task IdentityNeedsAnOrigin()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            long time = (await client.AppendAsync(stream, new[] { "a", "b" })).TimestampNs;
            Event one = (await client.ReadWithAsync(stream, new() { Filter = EventFilter.All }))[1];
            Check.Equal($"{stream.Value}-1-{time}", one.Identity);
            Check.Equal(null, (await client.ReadAsync(stream))[1].Identity);
        }

        /// <summary>Reads and page iterators continue only after the given commit time.</summary>
        [Test]
        public async Task ReadsCheckTheLastEvent()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            long time = (await client.AppendAsync(stream, "a")).TimestampNs;
            await client.AppendAsync(stream, "b");
            await client.AppendAsync(stream, "c");
            var options = new ReadOptions { FromOffset = 1, MaxEvents = 1, LastTimestampNs = time };
            async Task<string> ReadAllAsync()
            {
                string texts = "";
                await foreach (Event one in client.ReadAllWithAsync(stream, options))
                {
                    texts += one.Text;
                }
                return texts;
            }
            Check.Equal("bc", await ReadAllAsync());
            options.LastTimestampNs = time - 1;
            foreach (Func<Task> read in new Func<Task>[]
            {
                ReadAllAsync,
                () => client.ReadWithAsync(stream, options),
                () => client.ForEachPageWithAsync(stream, options, _ => { }),
            })
            {
                await Check.ThrowsAsync<OffsetOutOfRangeException>(read);
            }
        }

        /// <summary>A request id deduplicates an append, and is rejected after an
        /// erasure.</summary>
        [Test]
        public async Task ErasedRequestsStayErased()
        {
            await using var client =
                await KimberliteClient.ConnectAsync("memory:?allow_removal=true");
            StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            Task<AppendResult> AppendAsync() => client.AppendWithAsync(
                stream, new NewEvent("{}", "paid", "s"), new AppendOptions { RequestId = "r" });
            Check.Equal(false, (await AppendAsync()).Repeated);
            Check.Equal(true, (await AppendAsync()).Repeated);
            await client.EraseSubjectAsync("ticket", "s", new EraseSubjectOptions());
            var error = await Check.ThrowsAsync<EventIdConflictException>(AppendAsync);
            Check.Equal(ErrorReason.ErasedEventId, error.Reason);
        }
    }
}

using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of retrying writes whose outcome is unknown.</summary>
    public sealed class RetryTests
    {
        /// <summary>Whenever an append is cancelled or abandoned, a retry stores it exactly
        /// once.</summary>
        [Test]
        public async Task InterruptedAppendsAreRetriedOnce()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            var once = new AppendOptions { Idempotent = true };
            // A large event does not complete during its submission.
            var data = new byte[1 << 20];
            for (int i = 0; i < 10; i += 2)
            {
                using var stop = new CancellationTokenSource();
                Task cancelled = client.AppendAsync(stream, data, stop.Token);
                stop.Cancel();
                try
                {
                    await cancelled;
                }
                catch (OperationCanceledException e)
                {
                    AppendKey? key = (e.InnerException as KimberliteException)?.AppendKey;
                    await client.AppendWithAsync(stream, data, new AppendOptions { Key = key });
                }
                var one = new NewEvent(data, eventId: $"{i}");
                Task<AppendResult> abandoned = client.AppendWithAsync(stream, one, once);
                await Task.WhenAny(abandoned.WaitAsync(TimeSpan.Zero));
                Check.Equal(i + 1, (await client.AppendWithAsync(stream, one, once)).FirstOffset);
                Check.Equal(i + 1, (await abandoned).FirstOffset);
            }
        }
    }
}

using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Runtime.CompilerServices;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>What often goes wrong in .NET: contexts, exhausted thread pools, cancelling,
    /// closing, garbage collection, large objects.</summary>
    public sealed class HazardTests
    {
        private const string Endless =
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT MAX(i) FROM n";

        /// <summary>After this time, calls hang; dozens of them may each wait for a busy
        /// disk.</summary>
        private static readonly TimeSpan Patience = TimeSpan.FromMinutes(3);

        /// <summary>A folder for a database, in which every append waits for the disk.</summary>
        private sealed class Folder : IDisposable
        {
            internal string Path { get; } =
                System.IO.Path.Combine(
                    System.IO.Path.GetTempPath(), $"kimberlite-{Guid.NewGuid():N}");

            internal string Address => $"embedded:{Path}";

            public void Dispose()
            {
                if (Directory.Exists(Path))
                {
                    Directory.Delete(Path, true);
                }
            }
        }

        /// <summary>Ten thousand simultaneous appends all complete, in the order in which they were
        /// started.</summary>
        [Test]
        public async Task ManyCallsAtOnce()
        {
            using var folder = new Folder();
            await using KimberliteClient client =
                await KimberliteClient.ConnectAsync(folder.Address);
            StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            var appends = new List<Task<AppendResult>>();
            int begun = 0;
            for (int i = 0; i < 10_000; i++)
            {
                appends.Add(client.AppendAsync(stream, $"{i}"));
                begun += appends[i].IsCompleted ? 0 : 1;
            }
            Check.True(begun > 5_000, $"only {begun} appends were pending at once");
            AppendResult[] results = await Task.WhenAll(appends);
            Check.Same(
                Enumerable.Range(0, 10_000).Select(i => (long)i),
                results.Select(result => result.FirstOffset));
            Check.Equal("9999", (await client.ReadAsync(stream, 9_999))[0].Text);
        }

        /// <summary>A context whose thread never runs posted work, like that of a window whose
        /// thread is blocked.</summary>
        private sealed class BlockedContext : SynchronizationContext
        {
            internal ConcurrentQueue<SendOrPostCallback> Posted { get; } =
                new ConcurrentQueue<SendOrPostCallback>();

            public override void Post(SendOrPostCallback work, object? state) =>
                Posted.Enqueue(work);
        }

        /// <summary>Runs work on a thread with such a context; returns false if it did not
        /// end.</summary>
        private static bool EndsWhereBlocked(Action work)
        {
            Exception? failure = null;
            var thread = new Thread(() =>
            {
                SynchronizationContext.SetSynchronizationContext(new BlockedContext());
                try
                {
                    work();
                }
                catch (Exception e)
                {
                    failure = e;
                }
            }) { IsBackground = true };
            thread.Start();
            bool ended = thread.Join(Patience);
            return failure == null ? ended : throw failure;
        }

        /// <summary>A UI thread that blocks on tasks, which it should not do, still gets its
        /// results, because nothing continues in its context.</summary>
        [Test]
        public Task ContextsCannotDeadlock()
        {
            using var folder = new Folder();
            bool ended = EndsWhereBlocked(() =>
            {
                KimberliteClient client = KimberliteClient.ConnectAsync(folder.Address).Result;
                StreamId stream = client.CreateStreamAsync("events", DataClass.NonPhi).Result;
                client.AppendAsync(stream, new[] { "a", "b" }).Wait();
                IAsyncEnumerator<Event> events = client.ReadAllAsync(stream).GetAsyncEnumerator();
                Check.True(events.MoveNextAsync().AsTask().Result, "there are events");
                events.DisposeAsync().AsTask().Wait();
                client.ForEachPageAsync(stream, page => { }).Wait();
                Subscription subscription = client.SubscribeAsync(stream, 2).Result;
                ValueTask<bool> next = subscription.GetAsyncEnumerator().MoveNextAsync();
                client.AppendAsync(stream, "c").Wait();
                Check.True(next.AsTask().Result, "the event came");
                RowCursor<long> rows =
                    client.QueryCursorAsync<long>("SELECT id FROM events").Result;
                Check.True(
                    rows.GetAsyncEnumerator().MoveNextAsync().AsTask().Result, "there are rows");
                rows.Dispose();
                client.DisposeAsync().AsTask().Wait();
            });
            Check.True(ended, "a call waited for its caller's context");
            return Task.CompletedTask;
        }

        /// <summary>If all threads of the pool block on calls, they still get their results,
        /// because no call needs another thread of the pool.</summary>
        [Test]
        public async Task FullPoolsCannotDeadlock()
        {
            using var folder = new Folder();
            await using KimberliteClient client =
                await KimberliteClient.ConnectAsync(folder.Address);
            StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            ThreadPool.GetMaxThreads(out int workers, out int others);
            ThreadPool.GetMinThreads(out int fewest, out int fewestOthers);
            int few = Environment.ProcessorCount;
            Check.True(ThreadPool.SetMinThreads(1, fewestOthers), "the pool can shrink");
            Check.True(ThreadPool.SetMaxThreads(few, others), "the pool can be limited");
            bool ended = false;
            try
            {
                using var done = new CountdownEvent(few * 20);
                for (int i = 0; i < few * 20; i++)
                {
                    ThreadPool.QueueUserWorkItem(_ =>
                    {
                        client.AppendAsync(stream, "x").Wait();
                        done.Signal();
                    });
                }
                // On a separate thread, because this one belongs to the pool.
                var waiting = new Thread(() => ended = done.Wait(Patience));
                waiting.Start();
                waiting.Join();
            }
            finally
            {
                ThreadPool.SetMaxThreads(workers, others);
                ThreadPool.SetMinThreads(fewest, fewestOthers);
            }
            Check.True(ended, "calls waited for the pool");
        }

        /// <summary>Continuations that block occupy a bounded number of the package's threads, and
        /// both their own calls and other calls still complete.</summary>
        [Test]
        public async Task BlockedContinuationsDelayNoCall()
        {
            using var folder = new Folder();
            await using KimberliteClient client =
                await KimberliteClient.ConnectAsync(folder.Address);
            StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            await Task.Yield();
            using var release = new ManualResetEventSlim();
            using var threads = new BlockingCollection<string?>();
            var blocked = new List<Task>();
            const int Most = CallLane.Count * CallLane.MaxThreads;
            int own = 0;
            for (int i = 0; i < Most + 1; i++)
            {
                using var cancel = new CancellationTokenSource();
                Task query = client.QueryAsync(Endless, cancellationToken: cancel.Token);
                blocked.Add(query.ContinueWith(
                    _ =>
                    {
                        client.AppendAsync(stream, "x").Wait();
                        threads.Add(Thread.CurrentThread.Name);
                        release.Wait();
                    },
                    TaskContinuationOptions.ExecuteSynchronously));
                cancel.Cancel();
                own += threads.Take() == CallLane.ThreadName ? 1 : 0;
            }
            release.Set();
            await Task.WhenAll(blocked);
            Check.True(
                own > CallLane.MaxThreads && own <= Most,
                $"{own} continuations ran on the package's threads");
        }

        /// <summary>Concurrent calls continue on the package's threads, where each continuation can
        /// wait for the next call, and the last one can dispose the client.</summary>
        [Test]
        public async Task ConcurrentContinuationsCanWaitForEachOther()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await Task.Yield();
            KimberliteClient early = client.WithMinPosition(1_000_000).WithTimeout(Patience);
            Task Read(CancellationToken token) => early.ReadAsync(stream, cancellationToken: token);
            var threads = new ConcurrentQueue<string?>();
            Task Chain(int length, CancellationToken token)
            {
                var next = new CancellationTokenSource();
                Task read = Read(token);
                Task rest = length > 1 ? Chain(length - 1, next.Token) : Read(default);
                return read.ContinueWith(
                    _ =>
                    {
                        threads.Enqueue(Thread.CurrentThread.Name);
                        (length > 1 ? next.Cancel : (Action)client.Dispose)();
                        rest.GetAwaiter().GetResult();
                    },
                    TaskContinuationOptions.ExecuteSynchronously);
            }
            using var first = new CancellationTokenSource();
            Task chain = Chain(4, first.Token);
            first.Cancel();
            await Check.ThrowsAsync<ClosedException>(() => chain);
            Check.Same(Enumerable.Repeat(CallLane.ThreadName, 4), threads);
        }

        /// <summary>A continuation on the package's thread can wait for a timeout, a page loop and
        /// either way of closing the client, which also ends a pending call.</summary>
        [Test]
        public async Task AContinuationCanWaitForTimeoutsAndDisposal()
        {
            foreach (bool disposes in new[] { true, false })
            {
                await using var client = await KimberliteClient.ConnectAsync("memory:");
                StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
                await client.AppendAsync(stream, new[] { "a", "b" });
                KimberliteClient early = client.WithMinPosition(1_000_000);
                bool Block(Task cancelled)
                {
                    if (Thread.CurrentThread.Name != CallLane.ThreadName)
                    {
                        return false;
                    }
                    Task late = client.WithTimeout(TimeSpan.FromMilliseconds(20))
                        .QueryAsync(Endless);
                    Check.Throws<TimedOutException>(late.GetAwaiter().GetResult);
                    client.ForEachPageAsync(stream, _ => client.ListStreamsAsync().Wait()).Wait();
                    Task pending = early.ReadAsync(stream);
                    (disposes ? client.Dispose : (Action)(() => client.CloseAsync().Wait()))();
                    Check.Throws<ClosedException>(pending.GetAwaiter().GetResult);
                    return true;
                }
                await Check.EventuallyAsync("a call continues on the package's thread", () =>
                {
                    using var cancel = new CancellationTokenSource();
                    Task<bool> blocked = early.ReadAsync(stream, cancellationToken: cancel.Token)
                        .ContinueWith(Block, TaskContinuationOptions.ExecuteSynchronously);
                    cancel.Cancel();
                    return blocked;
                });
            }
        }

        /// <summary>Large batches of every kind keep their contents while later ones are packed
        /// into the library's buffers.</summary>
        [Test]
        public async Task PendingBatchesKeepTheirBuffers()
        {
            using var folder = new Folder();
            await using var client = await KimberliteClient.ConnectAsync(folder.Address);
            StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            string[] texts = Enumerable.Range(0, 400).Select(i => $"é{i,500}").ToArray();
            byte[][] bytes = Array.ConvertAll(texts, text => Text.Utf8(text, "text"));
            await Check.ThrowsAsync<InvalidUtf8Exception>(
                () => client.AppendAsync(stream, Events.Of(texts.Append("\ud800"))));
            Events[] batches =
            {
                texts[..100],
                bytes[100..200],
                Array.ConvertAll(bytes[200..300], data => new ReadOnlyMemory<byte>(data)),
                Array.ConvertAll(bytes[300..], data => new NewEvent(data, "type", "subject")),
            };
            await Task.WhenAll(batches.Select(batch => client.AppendAsync(stream, batch)));
            Page page = await client.ReadAsync(stream);
            Check.Same(texts, page.Select(one => Text.Strict.GetString(one.Data.ToArray())));
            Check.Equal("subject", page[399].Subject);
        }

        private sealed class Waiting
        {
            public static KimberliteClient? Client { get; set; }

            public long Id
            {
                get => 0;
                set => Client!.AppendAsync(new StreamId(value), "x").Wait();
            }
        }

        /// <summary>Creating objects from rows runs the caller's code, which may wait for other
        /// calls, so it never runs on the thread that completes them.</summary>
        [Test]
        public async Task RowsMayWait()
        {
            using var folder = new Folder();
            await using KimberliteClient client =
                await KimberliteClient.ConnectAsync(folder.Address);
            StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            Waiting.Client = client;
            string sql = $"SELECT {stream} AS id UNION ALL SELECT {stream}";
            await client.QueryAsync<Waiting>(sql);
            await using RowCursor<Waiting> cursor = await client.QueryCursorAsync<Waiting>(sql);
            await cursor.GetAsyncEnumerator().MoveNextAsync();
            Check.Equal(4L, (await client.GetStreamAsync(stream)).NextOffset);
        }

        /// <summary>A token cancels its call in the library, and the task ends like any cancelled
        /// .NET task.</summary>
        [Test]
        public async Task TokensStopCalls()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            for (int i = 0; i < 3; i++)
            {
                using var stop = new CancellationTokenSource();
                Task<QueryResult<Row>> query = client.QueryAsync(Endless, null, stop.Token);
                Check.True(!query.IsCompleted, "the query has ended");
                stop.Cancel();
                var error = await Check.ThrowsAsync<OperationCanceledException>(() => query);
                Check.Equal(stop.Token, error.CancellationToken);
                Check.True(query.IsCanceled, $"the task is {query.Status}");
                // Nothing is started with a token that was already cancelled.
                Check.True(client.QueryAsync(Endless, null, stop.Token).IsCanceled, "started");
            }
            // The database runs two statements at a time, so another one shows that those have
            // stopped.
            Check.Equal(1L, (await client.QueryAsync<long>("SELECT 1"))[0]);
        }

        /// <summary>If an append was cancelled after it was sent, its error has the key that
        /// settles it: the event is appended once, whatever the outcome of the first
        /// attempt.</summary>
        [Test]
        public async Task CancelledAppendsAreSettled()
        {
            using var folder = new Folder();
            await using KimberliteClient client =
                await KimberliteClient.ConnectAsync(folder.Address);
            StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
            int settled = 0;
            long appended = 0;
            for (; appended < 1_000 && settled < 3; appended++)
            {
                using var stop = new CancellationTokenSource();
                Task<AppendResult> append = client.AppendAsync(stream, $"{appended}", stop.Token);
                stop.Cancel();
                try
                {
                    await append;
                }
                catch (OperationCanceledException e)
                {
                    // Without a key nothing was sent, so a new append cannot duplicate the event.
                    var key = (e.InnerException as CallCancelledException)?.AppendKey;
                    AppendResult result = key is AppendKey known
                        ? await client.AppendWithAsync(stream, $"{appended}", new() { Key = known })
                        : await client.AppendAsync(stream, $"{appended}");
                    Check.Equal(appended, result.FirstOffset);
                    settled += key == null ? 0 : 1;
                }
            }
            Check.True(settled > 0, "no append was cancelled after it was sent");
            Check.Equal(appended, (await client.GetStreamAsync(stream)).NextOffset);
        }

        /// <summary>Calls that are pending when the client is closed end at once, whichever way it
        /// is closed.</summary>
        [Test]
        public async Task ClosingEndsPendingCalls()
        {
            foreach (bool async in new[] { true, false })
            {
                (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
                // A read with a position that is never reached waits until its deadline.
                KimberliteClient patient =
                    client.WithMinPosition(1_000_000).WithTimeout(TimeSpan.FromMinutes(10));
                List<Task<Page>> reads =
                    Enumerable.Range(0, 20).Select(_ => patient.ReadAsync(stream)).ToList();
                if (async)
                {
                    await client.CloseAsync();
                }
                else
                {
                    client.Dispose();
                }
                foreach (Task<Page> read in reads)
                {
                    await Check.ThrowsAsync<ClosedException>(() => read);
                }
            }
        }

        /// <summary>Callers that continue during a close get results or ClosedException.</summary>
        [Test]
        public async Task CloseRacesWithCalls()
        {
            for (int round = 0; round < 20; round++)
            {
                (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
                using var appended = new SemaphoreSlim(0);
                List<Task> callers = Enumerable.Range(0, 8).Select(_ => Task.Run(async () =>
                {
                    while (true)
                    {
                        await client.AppendAsync(stream, new byte[10]);
                        appended.Release();
                        await client.ForEachPageAsync(stream, page => page.Sum(one => one.Size));
                        await client.QueryAsync("SELECT COUNT(*) FROM events");
                    }
                })).ToList();
                // Each round closes after the callers have made more progress.
                for (int i = 0; i <= round; i++)
                {
                    await appended.WaitAsync();
                }
                await client.DisposeAsync();
                foreach (Task caller in callers)
                {
                    await Check.ThrowsAsync<ClosedException>(() => caller);
                }
            }
        }

        /// <summary>Objects that were never disposed are closed after they are collected, in
        /// whatever order the finalizers run, and a warning is logged.</summary>
        [Test]
        public async Task GarbageIsClosed()
        {
            var lines = new ConcurrentQueue<string>();
            KimberliteLog.SetCallback(line => lines.Enqueue(line.Message), LogLevel.Warn);
            string address = $"memory:{Guid.NewGuid():N}";
            Forget(address);
            await CollectedAsync(address);
            // The warnings come from the thread pool, perhaps after the objects were closed.
            foreach (string name in new[] { "KimberliteClient", "Subscription", "RowCursor" })
            {
                await Check.EventuallyAsync($"a warning names the {name}", () =>
                {
                    GC.Collect();
                    return lines.Any(line => line.Contains($"a {name} was never closed"));
                });
            }
            KimberliteLog.SetCallback(null);
        }

        /// <summary>Collects garbage until a named in-memory database is gone, which happens when
        /// its last client closes.</summary>
        private static Task CollectedAsync(string address) =>
            Check.EventuallyAsync("the abandoned database is removed", async () =>
            {
                GC.Collect();
                GC.WaitForPendingFinalizers();
                await using KimberliteClient other = await KimberliteClient.ConnectAsync(address);
                return (await other.ListStreamsAsync()).Count == 0;
            });

        [MethodImpl(MethodImplOptions.NoInlining)]
        private static void Forget(string address)
        {
            // A separate thread leaves no references on this thread's stack.
            var thread = new Thread(() =>
            {
                KimberliteClient client = KimberliteClient.ConnectAsync(address).Result;
                StreamId stream = client.CreateStreamAsync("events", DataClass.NonPhi).Result;
                client.AppendAsync(stream, "x").Wait();
                client.SubscribeAsync(stream).Wait();
                client.QueryCursorAsync("SELECT id FROM events").Wait();
                client.ReadPagesAsync(stream).GetAsyncEnumerator().MoveNextAsync().AsTask().Wait();
            });
            thread.Start();
            thread.Join();
        }

        /// <summary>A subscription and a pending call keep their connection open, even without a
        /// reference to the client.</summary>
        [Test]
        public async Task ObjectsInUseStayOpen()
        {
            (Subscription subscription, Task<Page?> next) = await SubscribedAsync();
            // A client that is abandoned later shows when finalizers have taken effect.
            string address = $"memory:{Guid.NewGuid():N}";
            Forget(address);
            await CollectedAsync(address);
            Check.True(!next.IsCompleted, "the wait ended");
            await subscription.DisposeAsync();
            await Check.ThrowsAsync<ClosedException>(() => next);
        }

        private static async Task<(Subscription Subscription, Task<Page?> Next)> SubscribedAsync()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            Subscription subscription = await client.SubscribeAsync(stream);
            return (subscription, subscription.NextPageAsync(Timeout.InfiniteTimeSpan));
        }

        /// <summary>Reading 40 MB in pages of 1 MB creates no large objects, which would cause
        /// collections of the whole heap.</summary>
        [Test]
        public async Task PagesAreNoLargeObjects()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            for (int i = 0; i < 10; i++)
            {
                await client.AppendAsync(
                    stream, Enumerable.Range(0, 10_000).Select(_ => new byte[100]).ToArray());
            }
            GC.Collect();
            GCGenerationInfo before = LargeObjectHeap();
            var pages = new List<Page>();
            for (int i = 0; i < 4; i++)
            {
                await foreach (Page page in client.ReadPagesAsync(stream))
                {
                    pages.Add(page);
                }
            }
            GC.Collect();
            GCGenerationInfo after = LargeObjectHeap();
            // The size before the second collection includes temporary arrays.
            long growth = after.SizeBeforeBytes - after.FragmentationBeforeBytes
                - (before.SizeAfterBytes - before.FragmentationAfterBytes);
            Check.Equal(40_000_000L, pages.Sum(page => (long)page.DataBytes));
            Check.True(growth < 1_000_000, $"the large object heap grew by {growth} bytes");

            static GCGenerationInfo LargeObjectHeap() =>
                GC.GetGCMemoryInfo(GCKind.FullBlocking).GenerationInfo[3];
        }

        /// <summary>A program can exit cleanly with open clients, pending calls and a
        /// log.</summary>
        [Test]
        public async Task ExitWithOpenClients()
        {
            using var folder = new Folder();
            Directory.CreateDirectory(folder.Path);
            for (int i = 0; i < 3; i++)
            {
                (int code, string text) = await Programs.RunAsync(
                    Programs.Dotnet,
                    null,
                    folder.Path,
                    typeof(HazardTests).Assembly.Location,
                    "leave-open");
                Check.Equal((0, "done with 5\n"), (code, text));
            }
        }

        /// <summary>The thread that waits for completions ends when it is idle, and another one
        /// replaces it; nothing is logged by a library that was detached, as in Unity's
        /// editor.</summary>
        [Test]
        public async Task NothingIsLeftBehind()
        {
            (int code, string text) = await Programs.RunSelfAsync(null, "detach");
            const string Round = "waits: True\nwaits when idle: False\n";
            Check.Equal((0, $"{Round}{Round}0 lines after the end\n"), (code, text));
        }

        /// <summary>The process does not grow over many calls and connects. With
        /// KIMBERLITE_LEAKS=full in the environment, there are 100,000 calls and 1,000
        /// connects.</summary>
        [Test]
        public async Task NothingLeaks()
        {
            bool full = Environment.GetEnvironmentVariable("KIMBERLITE_LEAKS") == "full";
            (int code, string text) = await Programs.RunSelfAsync(
                null, "leaks", full ? "100000" : "5000", full ? "1000" : "50");
            Console.WriteLine($"leaks: {text.Trim()}");
            Check.True(code == 0, text);
        }
    }
}

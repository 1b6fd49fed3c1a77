using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.IO;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Programs that tests start in separate processes.</summary>
    internal static class Programs
    {
        /// <summary>KIMBERLITE_LEAKS=full makes twenty times as many calls.</summary>
        internal static readonly int PatienceMs =
            Environment.GetEnvironmentVariable("KIMBERLITE_LEAKS") == null ? 240_000 : 3_000_000;

        /// <summary>The path of the runtime that runs this program.</summary>
        internal static string Dotnet => Process.GetCurrentProcess().MainModule!.FileName!;

        private static string Self => typeof(Programs).Assembly.Location;

        /// <summary>Runs this program with other arguments; returns its exit code and
        /// output.</summary>
        internal static Task<(int Code, string Text)> RunSelfAsync(
            IDictionary<string, string>? environment, params string[] arguments) =>
            RunAsync(Dotnet, environment, null, arguments.Prepend(Self).ToArray());

        internal static async Task<(int Code, string Text)> RunAsync(
            string program,
            IDictionary<string, string>? environment,
            string? folder,
            params string[] arguments)
        {
            var start = new ProcessStartInfo(program)
            {
                RedirectStandardOutput = true,
                RedirectStandardError = true,
                WorkingDirectory = folder ?? "",
            };
            foreach (string argument in arguments)
            {
                start.ArgumentList.Add(argument);
            }
            foreach ((string name, string value) in environment ?? new Dictionary<string, string>())
            {
                start.Environment[name] = value;
            }
            using Process process = Process.Start(start)
                ?? throw new InvalidOperationException($"{program} did not start");
            Task<string> output = process.StandardOutput.ReadToEndAsync();
            Task<string> errors = process.StandardError.ReadToEndAsync();
            if (!process.WaitForExit(PatienceMs))
            {
                process.Kill();
                throw new TimeoutException($"{string.Join(" ", arguments)} did not end");
            }
            return (process.ExitCode, await output + await errors);
        }

        /// <summary>Exits with open clients, a waiting loop, pending calls and a log.</summary>
        internal static async Task<int> LeaveEverythingOpenAsync()
        {
            KimberliteLog.SetCallback(line => { }, LogLevel.Trace);
            var clients = new List<KimberliteClient>();
            for (int i = 0; i < 5; i++)
            {
                string folder = Path.Combine(Directory.GetCurrentDirectory(), $"open-{i}");
                KimberliteClient client = await KimberliteClient.ConnectAsync($"embedded:{folder}");
                StreamId stream = await client.CreateStreamAsync("events", DataClass.NonPhi);
                Subscription subscription = await client.SubscribeAsync(stream, 0);
                _ = subscription.NextPageAsync(TimeSpan.FromHours(1));
                for (int j = 0; j < 100; j++)
                {
                    _ = client.AppendAsync(stream, new byte[100]);
                }
                clients.Add(client);
            }
            Console.WriteLine($"done with {clients.Count}");
            return 0;
        }

        /// <summary>Lets the library become idle, and detaches it, as when this code is
        /// unloaded.</summary>
        internal static async Task<int> DetachAsync()
        {
            static bool IsWaiting() => Completions.IsWaiting || CallLane.HasThreads;
            int lines = 0;
            KimberliteLog.SetCallback(line => lines++, LogLevel.Trace);
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            for (int i = 0; i < 2; i++)
            {
                using var stop = new CancellationTokenSource();
                Task late = client.WithMinPosition(1_000_000).ReadAsync(
                    stream, cancellationToken: stop.Token);
                Console.WriteLine($"waits: {IsWaiting()}");
                stop.Cancel();
                await Check.ThrowsAsync<OperationCanceledException>(() => late);
                await Check.EventuallyAsync("the thread exits", () => !IsWaiting());
                Console.WriteLine($"waits when idle: {IsWaiting()}");
            }
            LibraryLoader.Detach();
            int before = lines;
            client.Dispose();
            await Check.ThrowsAsync<ClosedException>(
                () => KimberliteClient.ConnectAsync("memory:"));
            Console.WriteLine($"{lines - before} lines after the end");
            return 0;
        }

        /// <summary>Connects and writes, or prints the error, at each of several
        /// attempts.</summary>
        internal static async Task<int> ConnectAsync()
        {
            await ConnectOnceAsync();
            return await ConnectOnceAsync();
        }

        private static async Task<int> ConnectOnceAsync()
        {
            try
            {
                await using KimberliteClient client =
                    await KimberliteClient.ConnectAsync("memory:");
                await client.CreateStreamAsync("events", DataClass.NonPhi);
                Console.WriteLine($"works {(await client.ListStreamsAsync()).Count}");
            }
            catch (Exception e) when (e is DllNotFoundException || e is VersionMismatchException)
            {
                Console.WriteLine(e.Message);
            }
            return 0;
        }
    }
}

using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Diagnostics.Tracing;
using System.IO;
using System.Linq;
using System.Net;
using System.Net.Sockets;
using System.Reflection.Metadata;
using System.Reflection.PortableExecutable;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of the native library: finding it, its version, and its log.</summary>
    public sealed class LibraryTests
    {
        internal const string Variable = "KIMBERLITE_LIBRARY";

        private static async Task<string> ConnectWithAsync(string library)
        {
            var environment = new Dictionary<string, string> { [Variable] = library };
            (int code, string text) = await Programs.RunSelfAsync(environment, "connect");
            Check.True(code == 0, text);
            string again = text.Substring(text.Length / 2);
            Check.Equal(again + again, text);
            return again;
        }

        /// <summary>Otherwise a build in another folder would give other bytes.</summary>
        [Test]
        public Task TheAssemblyNamesNoFolderOfThisMachine()
        {
            string file = typeof(KimberliteClient).Assembly.Location;
            using var assembly = new PEReader(File.OpenRead(file));
            DebugDirectoryEntry entry = assembly.ReadDebugDirectory()
                .Single(each => each.Type == DebugDirectoryEntryType.EmbeddedPortablePdb);
            using MetadataReaderProvider symbols =
                assembly.ReadEmbeddedPortablePdbDebugDirectoryData(entry);
            MetadataReader reader = symbols.GetMetadataReader();
            Check.True(reader.Documents.Count > 0, "the assembly names no source file");
            foreach (DocumentHandle document in reader.Documents)
            {
                string path = reader.GetString(reader.GetDocument(document).Name);
                Check.True(!Path.IsPathRooted(path), path);
            }
            return Task.CompletedTask;
        }

        /// <summary>If the library is missing, the error lists each path that was tried and the
        /// remedy.</summary>
        [Test]
        public async Task MissingLibrariesAreExplained()
        {
            Check.Contains(
                "works 1", await ConnectWithAsync(Environment.GetEnvironmentVariable(Variable)!));
            Check.Contains("/nowhere/missing.so", await ConnectWithAsync("/nowhere/missing.so"));
            string text = await ConnectWithAsync("");
            Check.Contains(AppContext.BaseDirectory, text);
            Check.Contains(Variable, text);
        }

        /// <summary>A library with another ABI version is refused; the error has both versions and
        /// the path.</summary>
        [Test]
        public async Task OtherVersionsAreRefused()
        {
            string source = Path.Combine(Path.GetTempPath(), $"kimberlite-{Guid.NewGuid():N}.c");
            string library = Path.ChangeExtension(source, ".so");
            File.WriteAllText(
                source,
                "int kmb_abi_version(void) { return 4711; }\n"
                + "const char *kmb_version(void) { return \"9.9.9\"; }\n");
            (int code, string output) = await Programs.RunAsync(
                "cc", null, null, "-shared", "-fPIC", "-o", library, source);
            Check.True(code == 0, output);
            string text = await ConnectWithAsync(library);
            File.Delete(source);
            File.Delete(library);
            foreach (string part in new[] { "4711", "9.9.9", library, "VERSION_MISMATCH" })
            {
                Check.Contains(part, text);
            }
        }

        private static async Task FailAsync()
        {
            using var refusing =
                new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            refusing.Bind(new IPEndPoint(IPAddress.Loopback, 0));
            // The refusal ends the call and is logged; a deadline that came first would not be.
            var options = new KimberliteOptions($"{refusing.LocalEndPoint}")
            {
                ConnectTimeout = TimeSpan.FromMinutes(1),
            };
            await Check.ThrowsAsync<ConnectionFailedException>(
                () => KimberliteClient.ConnectAsync(options));
        }

        private static async Task<T> WaitForAsync<T>(ConcurrentQueue<T> lines)
        {
            await Check.EventuallyAsync("a message arrives", () => !lines.IsEmpty);
            return lines.First();
        }

        /// <summary>Messages reach the callback, on a thread that survives an exception from it,
        /// and none arrives after the callback is removed.</summary>
        [Test]
        public async Task LinesReachTheCallback()
        {
            var lines = new ConcurrentQueue<LogLine>();
            KimberliteLog.SetCallback(
                line =>
                {
                    // Objects that other tests left open may be collected at any time.
                    if (!line.Message.Contains("was never closed"))
                    {
                        lines.Enqueue(line);
                    }
                    throw new InvalidOperationException("a bad callback");
                },
                LogLevel.Trace);
            for (int i = 0; i < 2; i++)
            {
                await FailAsync();
                LogLine line = await WaitForAsync(lines);
                Check.True(
                    line.Target.StartsWith("kimberlite") && line.Message.Length > 0, $"{line}");
                lines.Clear();
            }
            KimberliteLog.SetCallback(null);
            lines.Clear();
            await FailAsync();
            Check.True(lines.IsEmpty, "a message arrived late");
        }

        /// <summary>A listener for .NET's tracing.</summary>
        private sealed class Listener : EventListener
        {
            internal ConcurrentQueue<string> Lines { get; } = new ConcurrentQueue<string>();

            protected override void OnEventSourceCreated(EventSource source)
            {
                if (source.Name == "Kimberlite-Client")
                {
                    EnableEvents(source, EventLevel.Verbose);
                }
            }

            protected override void OnEventWritten(EventWrittenEventArgs line) =>
                Lines.Enqueue(string.Join(" ", line.Payload!));
        }

        /// <summary>Messages reach a listener of the event source.</summary>
        [Test]
        public async Task LinesReachTheEventSource()
        {
            using var listener = new Listener();
            // The event source enables the log in the background.
            await Check.EventuallyAsync("the listener gets a message", async () =>
            {
                await FailAsync();
                return !listener.Lines.IsEmpty;
            });
            Check.Contains("kimberlite", await WaitForAsync(listener.Lines));
        }
    }
}

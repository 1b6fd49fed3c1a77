using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.IO;
using System.Linq;
using System.Reflection;
using System.Runtime.InteropServices;
using System.Threading.Tasks;
using Kimberlite.Client.Tests.Scenarios;

namespace Kimberlite.Client.Tests
{
    /// <summary>Marks a test: a method without arguments, of a class with a public
    /// constructor.</summary>
    [AttributeUsage(AttributeTargets.Method)]
    internal sealed class TestAttribute : Attribute
    {
    }

    /// <summary>Runs all tests, only those whose names contain an argument, or one of the programs
    /// that tests start.</summary>
    internal static class Program
    {
        /// <summary>A test that hangs fails, and the others still run.</summary>
        private static readonly TimeSpan Patience =
            TimeSpan.FromMilliseconds(Programs.PatienceMs) + TimeSpan.FromMinutes(1);

        private static async Task<int> Main(string[] arguments)
        {
            switch (arguments.FirstOrDefault())
            {
                case "scenarios":
                    UseBuiltLibrary();
                    return await ScenarioDriver.RunAsync();
                case "leave-open":
                    return await Programs.LeaveEverythingOpenAsync();
                case "leaks":
                    return await Leaks.RunAsync(int.Parse(arguments[1]), int.Parse(arguments[2]));
                case "detach":
                    return await Programs.DetachAsync();
                case "connect":
                    return await Programs.ConnectAsync();
                case "web":
                    UseBuiltLibrary();
                    return await WebHost.TestAsync(arguments[1], arguments[2]);
                default:
                    UseBuiltLibrary();
                    return RunTests(arguments);
            }
        }

        /// <summary>Makes this program, and those that it starts, load the library that Cargo
        /// built, unless the environment names another.</summary>
        private static void UseBuiltLibrary()
        {
            if (Environment.GetEnvironmentVariable(LibraryTests.Variable) != null)
            {
                return;
            }
            string name = RuntimeInformation.IsOSPlatform(OSPlatform.Windows)
                ? "kimberlite_ffi.dll"
                : RuntimeInformation.IsOSPlatform(OSPlatform.OSX)
                    ? "libkimberlite_ffi.dylib"
                    : "libkimberlite_ffi.so";
            // This program lies in csharp/bin/PROJECT/Release of the same folder.
            string path = Path.GetFullPath(
                Path.Combine(AppContext.BaseDirectory, "../../../../debug", name));
            if (!File.Exists(path))
            {
                Console.Error.WriteLine($"{path} is missing; build it with: cargo xtask build");
                Environment.Exit(1);
            }
            Environment.SetEnvironmentVariable(LibraryTests.Variable, path);
        }

        private static int RunTests(string[] wanted)
        {
            int passed = 0;
            var failed = new List<string>();
            IEnumerable<MethodInfo> tests = typeof(Program).Assembly.GetTypes()
                .SelectMany(type => type.GetMethods())
                .Where(method => method.GetCustomAttribute<TestAttribute>() != null);
            foreach (MethodInfo test in tests)
            {
                string name = $"{test.DeclaringType!.Name}.{test.Name}";
                if (wanted.Length > 0 && !wanted.Any(name.Contains))
                {
                    continue;
                }
                try
                {
                    var clock = Stopwatch.StartNew();
                    Run(test);
                    Console.WriteLine($"ok {name} ({clock.ElapsedMilliseconds} ms)");
                    passed++;
                }
                catch (Exception e)
                {
                    failed.Add(name);
                    Console.WriteLine($"FAIL {name}: {e}");
                }
            }
            failed.ForEach(name => Console.WriteLine($"failed: {name}"));
            Console.WriteLine($"{passed} passed, {failed.Count} failed");
            return failed.Count == 0 && passed > 0 ? 0 : 1;
        }

        /// <summary>Waits on the main thread, so that the timeout fires even if the test has
        /// exhausted the thread pool.</summary>
        private static void Run(MethodInfo test)
        {
            object made = Activator.CreateInstance(test.DeclaringType!)!;
            Task running = Task.Run(() => (Task)test.Invoke(made, null)!);
            if (Task.WaitAny(new[] { running }, Patience) < 0)
            {
                throw new TimeoutException($"the test did not end within {Patience}");
            }
            running.GetAwaiter().GetResult();
        }
    }
}

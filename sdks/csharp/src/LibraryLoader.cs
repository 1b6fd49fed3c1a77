using System;
using System.IO;
using System.Reflection;
using System.Runtime.InteropServices;

namespace Kimberlite.Client
{
    /// <summary>Loads the native library once, and checks its version.</summary>
    internal static class LibraryLoader
    {
        /// <summary>The environment variable with the path of a library that .NET would not
        /// find.</summary>
        private const string Variable = "KIMBERLITE_LIBRARY";

        private static readonly object Gate = new object();
        private static volatile bool loaded;

        /// <summary>The path of a package's library can be set only once in .NET.</summary>
        private static bool isSet;

        internal static void Load()
        {
            if (loaded)
            {
                return;
            }
            lock (Gate)
            {
                if (!loaded)
                {
                    string? path = Environment.GetEnvironmentVariable(Variable);
                    if (!string.IsNullOrEmpty(path) && !isSet)
                    {
                        UseFile(path!);
                        isSet = true;
                    }
                    CheckVersion(path);
                    loaded = true;
                    LogEvents.Begin();
                    AppDomain.CurrentDomain.DomainUnload += (sender, arguments) => Detach();
                }
            }
        }

        /// <summary>Removes the references between the library and this code. Unity's editor
        /// unloads this code, but keeps the library, which must not call it any more.</summary>
        internal static void Detach()
        {
            Log.End();
            Completions.End();
            CallLane.End();
        }

        private static unsafe void CheckVersion(string? path)
        {
            uint version;
            try
            {
                version = Native.kmb_abi_version();
            }
            catch (Exception e) when (e is DllNotFoundException || e is BadImageFormatException)
            {
                throw new DllNotFoundException(Explanation(path), e);
            }
            if (version != Abi.Version)
            {
                byte* text = Native.kmb_version();
                throw new VersionMismatchException(
                    $"this package needs version {Abi.Version} of the library's interface, but "
                    + $"{path ?? Native.Library} {Marshal.PtrToStringAnsi((IntPtr)text)} has "
                    + $"{version}; install the library that came with the package");
            }
        }

        /// <summary>Returns the paths that were tried, and the remedy.</summary>
        private static string Explanation(string? path)
        {
            var searched = (AppContext.GetData("NATIVE_DLL_SEARCH_DIRECTORIES") as string ?? "")
                .Split(new[] { Path.PathSeparator }, StringSplitOptions.RemoveEmptyEntries);
            string places = string.IsNullOrEmpty(path)
                ? string.Join("\n  ", AppContext.BaseDirectory, string.Join("\n  ", searched))
                : path!;
            return $"the native library {Native.Library} could not be loaded for "
                + $"{RuntimeInformation.OSDescription} {RuntimeInformation.ProcessArchitecture}; "
                + $"tried:\n  {places}\nThe package has it for the platforms in its "
                + $"README. To use one that you built, set {Variable} to its path.";
        }

        /// <summary>Makes .NET load a file for the imports of this package. netstandard2.1 has no
        /// function for this, but the runtimes have had one since .NET Core 3.0.</summary>
        private static void UseFile(string path)
        {
            Type? loader = Type.GetType("System.Runtime.InteropServices.NativeLibrary");
            Type? resolver = Type.GetType("System.Runtime.InteropServices.DllImportResolver");
            if (loader == null || resolver == null)
            {
                throw new DllNotFoundException(
                    $"this runtime cannot load {path}; unset {Variable} and put the library "
                    + "next to the program");
            }
            var load = (Func<string, IntPtr>)Delegate.CreateDelegate(
                typeof(Func<string, IntPtr>), loader.GetMethod("Load", new[] { typeof(string) })!);
            Func<string, Assembly, DllImportSearchPath?, IntPtr> resolve =
                (name, assembly, search) => name == Native.Library ? load(path) : IntPtr.Zero;
            loader.GetMethod("SetDllImportResolver")!.Invoke(
                null,
                new object[]
                {
                    typeof(LibraryLoader).Assembly,
                    Delegate.CreateDelegate(resolver, resolve.Target, resolve.Method),
                });
        }
    }
}

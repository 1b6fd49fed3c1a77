using System;
using System.Diagnostics.Tracing;
using System.Runtime.InteropServices;
using System.Text;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>A message of the library's log.</summary>
    public readonly struct LogLine
    {
        internal LogLine(LogLevel level, string target, string message)
        {
            Level = level;
            Target = target;
            Message = message;
        }

        /// <summary>How important it is.</summary>
        public LogLevel Level { get; init; }

        /// <summary>The part of the library that logged it.</summary>
        public string Target { get; init; }

        /// <summary>What happened. It never contains a token, event data or a parameter's
        /// value.</summary>
        public string Message { get; init; }

        /// <inheritdoc/>
        public override string ToString() => $"{Level} {Target}: {Message}";
    }

    /// <summary>The library's log, for all clients of the process.</summary>
    /// <remarks>Its messages also go to the event source <c>Kimberlite-Client</c>, which
    /// <c>dotnet-trace</c> and every <see cref="EventListener"/> can turn on.</remarks>
    public static class KimberliteLog
    {
        /// <summary>Sends the log's messages to a function, which replaces the previous
        /// one.</summary>
        /// <param name="callback">Called for each message, on a background thread, possibly for two
        /// at once. Exceptions from it are ignored. Null for none.</param>
        /// <param name="level">The least important level to log.</param>
        public static void SetCallback(Action<LogLine>? callback, LogLevel level = LogLevel.Info) =>
            Log.SetCallback(callback, level);
    }

    /// <summary>Marks functions that native code may call, for ahead-of-time compilers (IL2CPP,
    /// Mono), which look for this name.</summary>
    [AttributeUsage(AttributeTargets.Method)]
    internal sealed class MonoPInvokeCallbackAttribute : Attribute
    {
        internal MonoPInvokeCallbackAttribute(Type type) => Type = type;

        internal Type Type { get; }
    }

    /// <summary>Passes the library's log messages to the callback and the event source.</summary>
    internal static unsafe class Log
    {
        [UnmanagedFunctionPointer(CallingConvention.Cdecl)]
        private delegate void LineFunction(
            IntPtr userData,
            uint level,
            byte* target,
            UIntPtr targetLength,
            byte* message,
            UIntPtr messageLength);

        /// <summary>Never collected, because the library has its address.</summary>
        private static readonly LineFunction Function = OnLine;
        private static readonly object Gate = new object();
        private static volatile Action<LogLine>? callback;
        private static LogLevel callbackLevel;
        private static LogLevel requested;

        /// <summary>Whether the program has a callback or a listener for the log.</summary>
        internal static bool HasListener => callback != null || LogEvents.Source.Level != 0;

        internal static void SetCallback(Action<LogLine>? newCallback, LogLevel level)
        {
            callbackLevel = newCallback == null ? 0 : level;
            callback = newCallback;
            Listen();
        }

        /// <summary>Requests the messages that are currently wanted from the library.</summary>
        internal static void Listen()
        {
            LibraryLoader.Load();
            lock (Gate)
            {
                LogLevel most = callbackLevel > LogEvents.Source.Level
                    ? callbackLevel
                    : LogEvents.Source.Level;
                if (most == requested)
                {
                    return;
                }
                IntPtr function = most == 0
                    ? IntPtr.Zero
                    : Marshal.GetFunctionPointerForDelegate(Function);
                KmbDetail* detail;
                Failure.Check(
                    Native.kmb_log_set_callback(function, IntPtr.Zero, (uint)most, &detail),
                        detail);
                requested = most;
            }
        }

        /// <summary>The same, but ignores errors if the library cannot be loaded.</summary>
        internal static void TryListen()
        {
            try
            {
                Listen();
            }
            catch (Exception)
            {
                // The first call of a client reports the same error.
            }
        }

        /// <summary>Removes the function, and returns after its last call.</summary>
        internal static void End() =>
            Native.kmb_log_set_callback(IntPtr.Zero, IntPtr.Zero, 0, null);

        /// <summary>Logs a warning of this package.</summary>
        internal static void Warn(string message) =>
            Give(new LogLine(LogLevel.Warn, "kimberlite_csharp", message));

        [MonoPInvokeCallback(typeof(LineFunction))]
        private static void OnLine(
            IntPtr userData,
            uint level,
            byte* target,
            UIntPtr targetLength,
            byte* message,
            UIntPtr messageLength)
        {
            try
            {
                Give(new LogLine(
                    (LogLevel)level, Text.Of(target, targetLength),
                        Text.Of(message, messageLength)));
            }
            catch (Exception)
            {
                // An exception that leaves this function would end the process.
            }
        }

        private static void Give(LogLine line)
        {
            try
            {
                if (line.Level <= callbackLevel)
                {
                    callback?.Invoke(line);
                }
            }
            catch (Exception)
            {
                // An error in a logger must not affect the operation that logs.
            }
            if (line.Level <= LogEvents.Source.Level)
            {
                LogEvents.Source.Tell(line);
            }
        }
    }

    /// <summary>The log as events of .NET's tracing.</summary>
    [EventSource(Name = "Kimberlite-Client")]
    internal sealed class LogEvents : EventSource
    {
        internal static readonly LogEvents Source = new LogEvents();

        /// <summary>Creates the source, which turns on existing listeners for its name.</summary>
        [NonEvent]
        internal static void Begin() => GC.KeepAlive(Source);

        /// <summary>The least important level that a listener requests; 0 for none.</summary>
        internal LogLevel Level { get; [NonEvent] private set; }

        [NonEvent]
        internal void Tell(LogLine line)
        {
            switch (line.Level)
            {
                case LogLevel.Error: Failed(line.Target, line.Message); break;
                case LogLevel.Warn: Warned(line.Target, line.Message); break;
                case LogLevel.Info: Informed(line.Target, line.Message); break;
                default: Detailed(line.Target, line.Message); break;
            }
        }

        [Event(1, Level = EventLevel.Error, Message = "{0}: {1}")]
        private void Failed(string target, string message) => WriteEvent(1, target, message);

        [Event(2, Level = EventLevel.Warning, Message = "{0}: {1}")]
        private void Warned(string target, string message) => WriteEvent(2, target, message);

        [Event(3, Level = EventLevel.Informational, Message = "{0}: {1}")]
        private void Informed(string target, string message) => WriteEvent(3, target, message);

        [Event(4, Level = EventLevel.Verbose, Message = "{0}: {1}")]
        private void Detailed(string target, string message) => WriteEvent(4, target, message);

        /// <inheritdoc/>
        [NonEvent]
        protected override void OnEventCommand(EventCommandEventArgs command)
        {
            Level = IsEnabled(EventLevel.Verbose, EventKeywords.None) ? LogLevel.Trace
                : IsEnabled(EventLevel.Informational, EventKeywords.None) ? LogLevel.Info
                : IsEnabled(EventLevel.Warning, EventKeywords.None) ? LogLevel.Warn
                : IsEnabled() ? LogLevel.Error
                : 0;
            // .NET holds a lock here, for which a listener may wait while the library waits for
            // that listener.
            ThreadPool.QueueUserWorkItem(_ => Log.TryListen());
        }
    }
}

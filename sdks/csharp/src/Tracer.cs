using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The client's hook for tracing, which compiles for every framework.</summary>
    internal delegate ICallSpan Tracer(string operation, StreamId? stream, string? sql);

    /// <summary>The span of one call.</summary>
    internal interface ICallSpan
    {
        /// <summary>Records a write's size, and returns the context to store, if any.</summary>
        string? Writing(int events);

        /// <summary>Ends the span with the outcome of a completed call.</summary>
        void End(Task call);
    }

    /// <summary>Uses a span that is null unless the client is instrumented.</summary>
    internal static class CallSpans
    {
        /// <summary>Returns the options that a write sends.</summary>
        internal static AppendOptions Sending(
            this ICallSpan? span, Packed events, AppendOptions? options)
        {
            options ??= AppendOptions.Default;
            return span?.Writing(events.Count) is string parent ? options.Traced(parent) : options;
        }

        /// <summary>Returns a task that completes like the call, after the span ends.</summary>
        internal static Task<T> Around<T>(this ICallSpan? span, Task<T> call)
        {
            if (span == null)
            {
                return call;
            }
            return call.IsCompleted
                ? End(call, span)
                : call.ContinueWith(End, span, TaskScheduler.Default).Unwrap();
        }

        private static Task<T> End<T>(Task<T> call, object? span)
        {
            ((ICallSpan)span!).End(call);
            return call;
        }
    }
}

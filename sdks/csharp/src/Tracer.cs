using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The client's hook for tracing, which compiles for every framework.</summary>
    internal delegate ICallSpan Tracer(string operation, StreamId? stream, string? sql);

    /// <summary>The span of one call.</summary>
    internal interface ICallSpan
    {
        /// <summary>Takes ownership of a write's events, and returns those to send.</summary>
        Packed Inject(Packed events, AppendKey? key);

        /// <summary>Ends the span with the outcome of a completed call.</summary>
        void End(Task call);
    }

    /// <summary>Uses a span that is null unless the client is instrumented.</summary>
    internal static class CallSpans
    {
        internal static Packed Sending(
            this ICallSpan? span, Packed events, AppendOptions? options) =>
            span == null ? events : span.Inject(events, options?.Key);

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

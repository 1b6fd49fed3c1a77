using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The target of a codec's handler. A worker applies its filter by type to the decoded
    /// values.</summary>
    /// <typeparam name="T">An event or a batch.</typeparam>
    internal sealed class TypedHandler<T>
    {
        private readonly IEnumerable<string> oldTypes;
        private readonly Func<T, string[], CancellationToken, Task> handle;

        /// <summary>The function handles the events that have or convert to one of the types that
        /// it is given; with no types, all events.</summary>
        internal TypedHandler(
            IEnumerable<string> oldTypes, Func<T, string[], CancellationToken, Task> handle) =>
            (this.oldTypes, this.handle) = (oldTypes, handle);

        /// <summary>Adds all old types to a filter by type, because only an upcaster's result shows
        /// which type it converts to. The returned handler skips those of other types.</summary>
        internal static Func<T, CancellationToken, Task> Select(
            Func<T, CancellationToken, Task> handler, ConsumeOptions options)
        {
            if (handler.Target is not TypedHandler<T> typed
                || handler.GetInvocationList().Length > 1
                || options.Filter?.Types() is not { Length: > 0 } types)
            {
                return handler;
            }
            options.Filter = options.Filter.WithTypes(types.Union(typed.oldTypes));
            return (item, stop) => typed.handle(item, types, stop);
        }

        internal Task HandleAsync(T item, CancellationToken stop) =>
            handle(item, Array.Empty<string>(), stop);
    }
}

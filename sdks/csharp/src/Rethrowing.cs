using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>A sequence whose enumerators throw their exception again on every later call. A
    /// compiler-generated one would report the end of the sequence instead.</summary>
    internal sealed class Rethrowing<T> : IAsyncEnumerable<T>
    {
        private readonly IAsyncEnumerable<T> items;

        internal Rethrowing(IAsyncEnumerable<T> items) => this.items = items;

        public IAsyncEnumerator<T> GetAsyncEnumerator(CancellationToken cancellationToken) =>
            new Enumerator(items.GetAsyncEnumerator(cancellationToken));

        internal sealed class Enumerator : IAsyncEnumerator<T>
        {
            private readonly IAsyncEnumerator<T> items;

            /// <summary>The last call that did not succeed immediately.</summary>
            private Task<bool>? last;

            internal Enumerator(IAsyncEnumerator<T> items) => this.items = items;

            public T Current => items.Current;

            public ValueTask<bool> MoveNextAsync()
            {
                if (last == null || last.IsCompletedSuccessfully)
                {
                    ValueTask<bool> next = items.MoveNextAsync();
                    if (next.IsCompletedSuccessfully)
                    {
                        return new ValueTask<bool>(next.Result);
                    }
                    last = next.AsTask();
                }
                else if (!last.IsCompleted)
                {
                    throw new InvalidOperationException("the previous MoveNextAsync is pending");
                }
                return new ValueTask<bool>(last);
            }

            public ValueTask DisposeAsync() => items.DisposeAsync();
        }
    }
}

using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The rows of a query, read in batches, so that a result of any size needs little
    /// memory.</summary>
    /// <remarks>Only one caller at a time may read rows; any thread may dispose it, which stops the
    /// query.</remarks>
    /// <typeparam name="T">The type of a row.</typeparam>
    public sealed class RowCursor<T> : IAsyncEnumerable<T>, IAsyncDisposable, IDisposable
    {
        private readonly RowSource source;
        private readonly Func<Cells, QueryResult<T>> rows;
        private QueryResult<T> batch;
        private int taken;

        /// <summary>A batch that could not be converted, which another loop must not
        /// skip.</summary>
        private Cells? next;

        internal RowCursor(RowSource source, Func<Cells, QueryResult<T>> rows)
        {
            this.source = source;
            this.rows = rows;
            // Checks that the type matches the columns before reading the first row.
            batch = rows(source.Schema);
        }

        /// <summary>The columns in order.</summary>
        public IReadOnlyList<Column> Columns => source.Schema.Columns;

        /// <summary>The position that the rows reflect.</summary>
        public long Position => source.Schema.Position;

        /// <summary>The rows that have not been read yet; a loop continues where the previous one
        /// stopped.</summary>
        /// <param name="cancellationToken">Cancels the query.</param>
        /// <returns>The rows.</returns>
        public IAsyncEnumerator<T> GetAsyncEnumerator(
            CancellationToken cancellationToken = default) =>
            new Rethrowing<T>.Enumerator(RowsAsync(cancellationToken));

        private async IAsyncEnumerator<T> RowsAsync(CancellationToken cancellationToken)
        {
            while (true)
            {
                // If the cursor is closed, this calls the library to get its error, even if rows
                // have already arrived.
                while (!source.Closed && taken < batch.Count)
                {
                    cancellationToken.ThrowIfCancellationRequested();
                    yield return batch[taken++];
                }
                next ??= await source.NextAsync(cancellationToken).ConfigureAwait(false);
                if (next == null)
                {
                    yield break;
                }
                batch = rows(next);
                next = null;
                taken = 0;
            }
        }

        /// <summary>Stops the query. Closing it again does nothing.</summary>
        public void Dispose() => source.Close();

        /// <summary>Stops the query. Closing it again does nothing.</summary>
        /// <returns>A completed task.</returns>
        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }
    }

    /// <summary>An open cursor of the library.</summary>
    internal sealed unsafe class RowSource
    {
        /// <summary>Keeps the connection open as long as this object is in use.</summary>
        private readonly Connection connection;
        private readonly Handle handle;

        internal RowSource(Connection connection, IntPtr cursor)
        {
            this.connection = connection;
            KmbQueryResult* schema;
            KmbDetail* detail;
            Failure.Check(Native.kmb_cursor_schema(cursor, &schema, &detail), detail);
            try
            {
                Schema = new Cells(schema);
            }
            finally
            {
                Native.kmb_query_result_free(schema);
            }
            handle = new Handle(
                "RowCursor", cursor, value => Native.kmb_cursor_close(value, null));
        }

        /// <summary>The columns and the position, without rows.</summary>
        internal Cells Schema { get; }

        internal bool Closed => handle.Closed;

        /// <summary>Returns the next batch of rows; null after the last.</summary>
        internal Task<Cells?> NextAsync(CancellationToken cancellationToken) =>
            Call<Cells?>.Copying(
                this,
                (queue, tag, operation, detail) => Native.kmb_submit_cursor_next(
                    handle.Value, queue, tag, operation, detail),
                completion => completion->Result == IntPtr.Zero
                    ? null
                    : new Cells((KmbQueryResult*)completion->Result),
                cancellationToken);

        internal void Close()
        {
            handle.Close();
            GC.KeepAlive(connection);
        }
    }
}

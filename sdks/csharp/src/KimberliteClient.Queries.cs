using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Queries.</content>
    public sealed partial class KimberliteClient
    {
        /// <summary>Runs one SELECT statement; each stream is a table with columns <c>id</c>, the
        /// event's offset, <c>timestamp</c>, its commit time in Unix seconds, and
        /// <c>data</c>.</summary>
        /// <param name="sql">The statement.</param>
        /// <param name="parameters">The values for <c>?</c> in order, or for <c>?1</c> by number:
        /// null, a bool, an integer, a double, string or byte[]; a DateTimeOffset, which compares
        /// with <c>timestamp</c>; a decimal, an enum of a codec, or a Guid, as text. For
        /// <c>@name</c>, pass <see cref="NamedParameters"/>.</param>
        /// <param name="cancellationToken">Cancels the query.</param>
        /// <returns>The rows.</returns>
        public Task<QueryResult<Row>> QueryAsync(
            string sql,
            IReadOnlyList<object?>? parameters = null,
            CancellationToken cancellationToken = default) =>
            Query(sql, parameters, default, Rows, cancellationToken);

        /// <summary>Runs one SELECT statement and converts its rows to objects, tuples or
        /// values.</summary>
        /// <typeparam name="T">For one column a long, int, double, decimal, bool, string, byte[],
        /// DateTimeOffset, DateTime, Guid or enum; a tuple, by the columns' order; or a type whose
        /// constructor parameters, properties and fields are named like the columns:
        /// <c>CreatedAt</c> also matches <c>created_at</c>. The query fails if a column names a
        /// member that cannot be set, or cannot hold the value.</typeparam>
        /// <param name="sql">The statement.</param>
        /// <param name="parameters">As for the other overload.</param>
        /// <param name="cancellationToken">Cancels the query.</param>
        /// <returns>The rows.</returns>
        public Task<QueryResult<T>> QueryAsync<T>(
            string sql,
            IReadOnlyList<object?>? parameters = null,
            CancellationToken cancellationToken = default) =>
            TypedAsync<T>(Query(sql, parameters, default, Same, cancellationToken));

        /// <summary>Runs one SELECT statement over the streams as they were at a moment in the
        /// past, all at the same one.</summary>
        /// <param name="at">The moment.</param>
        /// <param name="sql">The statement.</param>
        /// <param name="parameters">As for <see cref="QueryAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the query.</param>
        /// <returns>The rows.</returns>
        public Task<QueryResult<Row>> QueryAtAsync(
            At at,
            string sql,
            IReadOnlyList<object?>? parameters = null,
            CancellationToken cancellationToken = default) =>
            Query(sql, parameters, at, Rows, cancellationToken);

        /// <summary>Runs one SELECT statement over the streams as they were at a moment in the
        /// past, and converts its rows to objects, tuples or values.</summary>
        /// <typeparam name="T">As for <see cref="QueryAsync{T}"/>.</typeparam>
        /// <param name="at">The moment.</param>
        /// <param name="sql">The statement.</param>
        /// <param name="parameters">As for <see cref="QueryAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the query.</param>
        /// <returns>The rows.</returns>
        public Task<QueryResult<T>> QueryAtAsync<T>(
            At at,
            string sql,
            IReadOnlyList<object?>? parameters = null,
            CancellationToken cancellationToken = default) =>
            TypedAsync<T>(Query(sql, parameters, at, Same, cancellationToken));

        /// <summary>Runs one SELECT statement and returns its rows in batches, for results of any
        /// size.</summary>
        /// <param name="sql">The statement.</param>
        /// <param name="parameters">As for <see cref="QueryAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the call; a loop over the rows has its own
        /// token.</param>
        /// <returns>The rows, which must be disposed.</returns>
        public Task<RowCursor<Row>> QueryCursorAsync(
            string sql,
            IReadOnlyList<object?>? parameters = null,
            CancellationToken cancellationToken = default) =>
            CursorAsync(sql, parameters, Rows, cancellationToken);

        /// <summary>Runs one SELECT statement, returns its rows in batches, and converts them to
        /// objects, tuples or values.</summary>
        /// <typeparam name="T">As for <see cref="QueryAsync{T}"/>.</typeparam>
        /// <param name="sql">The statement.</param>
        /// <param name="parameters">As for <see cref="QueryAsync"/>.</param>
        /// <param name="cancellationToken">Cancels the call; a loop over the rows has its own
        /// token.</param>
        /// <returns>The rows, which must be disposed.</returns>
        public Task<RowCursor<T>> QueryCursorAsync<T>(
            string sql,
            IReadOnlyList<object?>? parameters = null,
            CancellationToken cancellationToken = default) =>
            CursorAsync(sql, parameters, RowMaker<T>.Rows, cancellationToken);

        private static QueryResult<Row> Rows(Cells cells) =>
            new QueryResult<Row>(cells, (all, row) => new Row(all, row));

        private static Cells Same(Cells cells) => cells;

        /// <summary>Creates the caller's objects on another thread than the one that completes
        /// calls, because their code may block.</summary>
        private static async Task<QueryResult<T>> TypedAsync<T>(Task<Cells> cells) =>
            RowMaker<T>.Rows(await cells.ConfigureAwait(false));

        private unsafe Task<T> Query<T>(
            string sql,
            IReadOnlyList<object?>? parameters,
            At at,
            Func<Cells, T> made,
            CancellationToken cancellationToken) =>
            connection.Trace("query", sql: sql).Around(Call<T>.Copying(
                connection,
                Statement(Native.kmb_submit_query, sql, parameters, at),
                completion => made(new Cells((KmbQueryResult*)completion->Result)),
                cancellationToken));

        private unsafe Task<RowSource> Open(
            string sql, IReadOnlyList<object?>? parameters, CancellationToken cancellationToken) =>
            connection.Trace("query", sql: sql).Around(Call<RowSource>.Adopting(
                connection,
                Statement(Native.kmb_submit_query_cursor, sql, parameters, default),
                completion => new RowSource(connection, completion->Result),
                cancellationToken));

        private async Task<RowCursor<T>> CursorAsync<T>(
            string sql,
            IReadOnlyList<object?>? parameters,
            Func<Cells, QueryResult<T>> rows,
            CancellationToken cancellationToken)
        {
            RowSource source = await Open(sql, parameters, cancellationToken).ConfigureAwait(false);
            try
            {
                return new RowCursor<T>(source, rows);
            }
            catch
            {
                source.Close();
                throw;
            }
        }

        /// <summary>A function of the library that takes a statement.</summary>
        private unsafe delegate uint StatementFunction(
            IntPtr client,
            IntPtr queue,
            byte* sql,
            UIntPtr sqlLength,
            KmbQueryParam* parameters,
            UIntPtr count,
            byte atKind,
            ulong at,
            KmbCallOptions* call,
            ulong tag,
            ulong* operation,
            KmbDetail** detail);

        private unsafe Submission Statement(
            StatementFunction function, string sql, IReadOnlyList<object?>? parameters, At at)
        {
            KmbCallOptions call = callOptions;
            return (queue, tag, operation, detail) =>
            {
                byte[] utf8 = Text.Utf8(sql, "sql");
                using var values = new Parameters(parameters);
                KmbCallOptions used = call;
                fixed (byte* text = utf8)
                fixed (KmbQueryParam* first = values.All)
                {
                    return function(
                        connection.Value,
                        queue,
                        text,
                        (UIntPtr)utf8.Length,
                        first,
                        (UIntPtr)values.All.Length,
                        at.Kind,
                        Times.Count(at.Number, nameof(at)),
                        &used,
                        tag,
                        operation,
                        detail);
                }
            };
        }
    }
}

using System;
using System.Collections;
using System.Collections.Generic;
using System.Runtime.Serialization;
#if NETCOREAPP
using System.Text.Json.Serialization;
#endif

namespace Kimberlite.Client
{
    /// <summary>A row of a result, with its values by name or index.</summary>
    /// <remarks>The getters only convert values without loss: if a getter does not match the value,
    /// it throws an <see cref="InvalidArgumentException"/> that names the column and both types. A
    /// decimal can also be read as the nearest double.
    /// In JSON, a row is an object with a member for each column; bytes are base64.</remarks>
    [Serializable]
#if NETCOREAPP
    [JsonConverter(typeof(RowAsJson))]
#endif
    public readonly struct Row : ISerializable
    {
        private readonly Cells cells;
        private readonly int row;

        internal Row(Cells cells, int row)
        {
            this.cells = cells;
            this.row = row;
        }

        /// <summary>The columns in order.</summary>
        public IReadOnlyList<Column> Columns => cells.Columns;

        /// <summary>A value without conversion: null, or a long, double, decimal, bool, string or
        /// byte[].</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>The value.</returns>
        public object? this[int column] => cells.Value(row, column);

        /// <summary>A value without conversion: null, or a long, double, decimal, bool, string or
        /// byte[].</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>The value.</returns>
        public object? this[string column] => cells.Value(row, cells.Column(column));

        /// <summary>Whether the value is NULL.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>Whether it is null.</returns>
        public bool IsNull(int column) => cells.IsNull(row, column);

        /// <summary>Whether the value is NULL.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>Whether it is null.</returns>
        public bool IsNull(string column) => cells.IsNull(row, cells.Column(column));

        /// <summary>An integer.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>The integer.</returns>
        public long GetInt64(int column) => cells.Int64(row, column);

        /// <summary>An integer.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>The integer.</returns>
        public long GetInt64(string column) => cells.Int64(row, cells.Column(column));

        /// <summary>A floating-point number; integers are converted.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>The number.</returns>
        public double GetDouble(int column) => cells.Double(row, column);

        /// <summary>A floating-point number; integers are converted.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>The number.</returns>
        public double GetDouble(string column) => cells.Double(row, cells.Column(column));

        /// <summary>A number with its exact digits. If it has more than a decimal holds, use
        /// <see cref="GetString(int)"/>.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>The number.</returns>
        public decimal GetDecimal(int column) => cells.Decimal(row, column);

        /// <summary>A number with its exact digits. If it has more than a decimal holds, use
        /// <see cref="GetString(string)"/>.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>The number.</returns>
        public decimal GetDecimal(string column) => cells.Decimal(row, cells.Column(column));

        /// <summary>A boolean; the integers 0 and 1 are converted.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>The boolean.</returns>
        public bool GetBoolean(int column) => cells.Boolean(row, column);

        /// <summary>A boolean; the integers 0 and 1 are converted.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>The boolean.</returns>
        public bool GetBoolean(string column) => cells.Boolean(row, cells.Column(column));

        /// <summary>Text.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>The text; null for NULL.</returns>
        public string? GetString(int column) => cells.String(row, column);

        /// <summary>Text.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>The text; null for NULL.</returns>
        public string? GetString(string column) => cells.String(row, cells.Column(column));

        /// <summary>Bytes; text is returned as UTF-8.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>A copy of the bytes; null for NULL.</returns>
        public byte[]? GetBytes(int column) => cells.Bytes(row, column);

        /// <summary>Bytes; text is returned as UTF-8.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>A copy of the bytes; null for NULL.</returns>
        public byte[]? GetBytes(string column) => cells.Bytes(row, cells.Column(column));

        /// <summary>A time in UTC, read from ISO 8601 text, or from an integer in the unit with
        /// which the column's name ends (<c>_ns</c>, <c>_us</c>, <c>_ms</c>), or else in
        /// seconds.</summary>
        /// <param name="column">The column's index, starting at 0.</param>
        /// <returns>The time.</returns>
        public DateTimeOffset GetDateTimeOffset(int column) => cells.Time(row, column);

        /// <summary>A time in UTC, read from ISO 8601 text, or from an integer in the unit with
        /// which the column's name ends (<c>_ns</c>, <c>_us</c>, <c>_ms</c>), or else in
        /// seconds.</summary>
        /// <param name="column">The column's name.</param>
        /// <returns>The time.</returns>
        public DateTimeOffset GetDateTimeOffset(string column) =>
            cells.Time(row, cells.Column(column));

        /// <summary>Passes the values to Newtonsoft.Json.</summary>
        /// <param name="info">Receives the values.</param>
        /// <param name="context">Not used.</param>
        void ISerializable.GetObjectData(SerializationInfo info, StreamingContext context)
        {
            for (int column = 0; column < Columns.Count; column++)
            {
                string name = Columns[column].Name;
                info.AddValue(name, this[cells.Column(name)], typeof(object));
            }
        }

        /// <summary>Returns the columns, but no values, so that the text can be logged.</summary>
        /// <returns>The text.</returns>
        public override string ToString() => $"Row({string.Join(", ", Columns)})";
    }

    /// <summary>The rows of a query.</summary>
    /// <typeparam name="T">The type of a row.</typeparam>
    public sealed class QueryResult<T> : IReadOnlyList<T>
    {
        private readonly T[] rows;
        private readonly Cells cells;

        internal QueryResult(Cells cells, Func<Cells, int, T> maker)
        {
            rows = new T[cells.Rows];
            for (int i = 0; i < rows.Length; i++)
            {
                rows[i] = maker(cells, i);
            }
            this.cells = cells;
        }

        /// <summary>The number of rows.</summary>
        public int Count => rows.Length;

        /// <summary>The columns in order.</summary>
        public IReadOnlyList<Column> Columns => cells.Columns;

        /// <summary>The position that the rows reflect.</summary>
        public long Position => cells.Position;

        /// <summary>Returns the row at an index, starting at 0.</summary>
        /// <param name="index">The index.</param>
        /// <returns>The row.</returns>
        public T this[int index] => rows[index];

        /// <inheritdoc/>
        public IEnumerator<T> GetEnumerator() => ((IEnumerable<T>)rows).GetEnumerator();

        IEnumerator IEnumerable.GetEnumerator() => rows.GetEnumerator();

        /// <summary>Returns the number of rows, but no values, so that the text can be
        /// logged.</summary>
        /// <returns>The text.</returns>
        public override string ToString() =>
            $"QueryResult({Count} rows of {string.Join(", ", Columns)})";
    }
}

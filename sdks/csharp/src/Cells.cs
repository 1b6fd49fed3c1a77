using System;
using System.Collections.Generic;
using System.Globalization;
using System.Linq;
using System.Text;
using System.Threading;

namespace Kimberlite.Client
{
    /// <summary>A column of a result.</summary>
    public readonly struct Column
    {
        internal Column(string name, string type)
        {
            Name = name;
            Type = type;
        }

        /// <summary>Its name or alias.</summary>
        public string Name { get; init; }

        /// <summary>Its declared type: INTEGER, REAL, TEXT or BLOB if it comes straight from a
        /// table; otherwise empty.</summary>
        public string Type { get; init; }

        /// <inheritdoc/>
        public override string ToString() => Type.Length == 0 ? Name : $"{Name} {Type}";
    }

    /// <summary>Every cell of a result, copied from the library at once and converted on
    /// access.</summary>
    internal sealed unsafe class Cells
    {
#if NET8_0_OR_GREATER
        private static readonly string[] ClockFormats = { "HH:mm", "HH:mm:ss.FFFFFFF" };

#endif
        private readonly byte[] types;
        private readonly long[] values;
        private readonly byte[] heap;

        /// <summary>For each column that was read as times, every row's seconds and
        /// nanoseconds.</summary>
        private long[]?[]? times;

        internal Cells(KmbQueryResult* result)
        {
            KmbCells cells;
            KmbDetail* detail;
            Failure.Check(Native.kmb_query_result_cells(result, &cells, &detail), detail);
            Rows = checked((int)cells.RowCount);
            var columns = new Column[checked((int)cells.ColumnCount)];
            for (int i = 0; i < columns.Length; i++)
            {
                columns[i] = ReadColumn(result, i);
            }
            Columns = columns;
            ulong position;
            Failure.Check(Native.kmb_query_result_position(result, &position, &detail), detail);
            Position = (long)position;
            int count = checked(Rows * columns.Length);
            types = new ReadOnlySpan<byte>(cells.Types, count).ToArray();
            values = new ReadOnlySpan<long>(cells.Values, count).ToArray();
            heap = new ReadOnlySpan<byte>(cells.Heap, checked((int)cells.HeapLen)).ToArray();
        }

        internal int Rows { get; }

        internal IReadOnlyList<Column> Columns { get; }

        internal long Position { get; }

        private static Column ReadColumn(KmbQueryResult* result, int column)
        {
            byte* name;
            byte* type;
            UIntPtr nameLength;
            UIntPtr typeLength;
            KmbDetail* detail;
            var index = (UIntPtr)column;
            uint error = Native.kmb_query_result_column_name(
                result, index, &name, &nameLength, &detail);
            Failure.Check(error, detail);
            error = Native.kmb_query_result_column_type(
                result, index, &type, &typeLength, &detail);
            Failure.Check(error, detail);
            return new Column(Text.Of(name, nameLength), Text.Of(type, typeLength));
        }

        /// <summary>The index of the only column with this name.</summary>
        internal int Column(string name)
        {
            int found = -1;
            for (int i = 0; i < Columns.Count; i++)
            {
                if (Columns[i].Name == name)
                {
                    found = found < 0 ? i : throw Twice(name);
                }
            }
            if (found >= 0)
            {
                return found;
            }
            string names = string.Join(", ", Columns.Select(column => column.Name));
            throw new InvalidArgumentException(
                $"there is no column {name}; the columns are {names}");
        }

        internal static InvalidArgumentException Twice(string name) =>
            new InvalidArgumentException(
                $"several columns are called {name}; give each its own name with AS, or use "
                + "an index");

        private int CellOf(int row, int column)
        {
            if ((uint)column >= (uint)Columns.Count)
            {
                throw new InvalidArgumentException(
                    $"there is no column {column}; the result has {Columns.Count}");
            }
            return (row * Columns.Count) + column;
        }

        /// <summary>Whether a cell has the digits of a decimal.</summary>
        private bool IsDecimal(int cell) => types[cell] == Abi.ParamString
            && Columns[cell % Columns.Count].Type.StartsWith("DECIMAL(", StringComparison.Ordinal);

        /// <summary>Removes the zeros that end a fraction, and then a final point.</summary>
        private static string Shortest(string digits) =>
            digits.Contains('.') ? digits.TrimEnd('0').TrimEnd('.') : digits;

        private InvalidArgumentException Unfit(int cell, string wanted)
        {
            string type = (uint)types[cell] switch
            {
                Abi.ParamNull => "NULL",
                Abi.ParamInt64 => "an integer",
                Abi.ParamFloat64 => "a floating-point number",
                Abi.ParamBool => "a boolean",
                Abi.ParamString => IsDecimal(cell) ? "a decimal" : "text",
                _ => "bytes",
            };
            string name = Columns[cell % Columns.Count].Name;
            string hint = type == "bytes" && wanted == "text"
                ? "; CAST it AS TEXT in the query"
                : "";
            return new InvalidArgumentException(
                $"the column {name} holds {type}, not {wanted}{hint}");
        }

        internal bool IsNull(int row, int column) => types[CellOf(row, column)] == Abi.ParamNull;

        internal long Int64(int row, int column)
        {
            int cell = CellOf(row, column);
            if (IsDecimal(cell) && long.TryParse(
                Shortest(String(row, column)!), NumberStyles.Integer, CultureInfo.InvariantCulture,
                out long whole))
            {
                return whole;
            }
            return types[cell] == Abi.ParamInt64 || types[cell] == Abi.ParamBool
                ? values[cell]
                : throw Unfit(cell, "an integer");
        }

        internal int Int32(int row, int column)
        {
            long value = Int64(row, column);
            return value == (int)value
                ? (int)value
                : throw new InvalidArgumentException(
                    $"the column {Columns[column].Name} holds an integer that does not fit into "
                    + "an int; use long");
        }

        internal double Double(int row, int column)
        {
            int cell = CellOf(row, column);
            return (uint)types[cell] switch
            {
                Abi.ParamFloat64 => BitConverter.Int64BitsToDouble(values[cell]),
                Abi.ParamInt64 => values[cell] != long.MaxValue
                    && (long)(double)values[cell] == values[cell]
                    ? values[cell]
                    : throw Unfit(cell, "a number that a double can hold"),
                _ when IsDecimal(cell) =>
                    double.Parse(String(row, column)!, CultureInfo.InvariantCulture),
                _ => throw Unfit(cell, "a number"),
            };
        }

        /// <summary>Accepts a number that a float holds exactly, or with the same digits, as
        /// 0.1.</summary>
        internal float Single(int row, int column)
        {
            double value = Double(row, column);
            return (float)value == value || HasDigitsOf(value, (float)value)
                ? (float)value
                : throw Unfit(CellOf(row, column), "a number that a float can hold");
        }

        private static bool HasDigitsOf(double value, IFormattable number) => value == double.Parse(
            number.ToString(null, CultureInfo.InvariantCulture), CultureInfo.InvariantCulture);

        /// <summary>A floating-point number becomes the decimal with the digits that it is written
        /// with.</summary>
        internal decimal Decimal(int row, int column)
        {
            int cell = CellOf(row, column);
            if (types[cell] == Abi.ParamInt64)
            {
                return values[cell];
            }
            if (types[cell] == Abi.ParamString)
            {
                // The parser rounds a fraction that is too long.
                string text = String(row, column)!;
                return decimal.TryParse(
                    text, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal exact)
                    && Shortest(exact.ToString(CultureInfo.InvariantCulture)) == Shortest(text)
                    ? exact
                    : throw Unfit(
                        cell, "a number of at most 28 digits; round it in SQL, or read a string");
            }
            double value = Double(row, column);
            string digits = value.ToString("R", CultureInfo.InvariantCulture);
            return decimal.TryParse(
                digits, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal number)
                && HasDigitsOf(value, number)
                ? number
                : throw Unfit(cell, "a number that a decimal can hold");
        }

        /// <summary>A time, from ISO 8601 text or an integer that counts from 1970 on.</summary>
        internal DateTimeOffset Time(int row, int column)
        {
            int cell = CellOf(row, column);
            long[] all = TimesOf(column);
            string name = Columns[column].Name;
            return Times.OfCell(all[2 * row], all[(2 * row) + 1]) ?? throw ((uint)types[cell] switch
            {
                Abi.ParamString => Unfit(cell, "a time such as 2026-01-02T03:04:05Z"),
                Abi.ParamInt64 => new InvalidArgumentException(
                    $"the column {name} holds an integer that is not a time in seconds; name "
                    + $"its unit with AS: {name}_ms, {name}_us or {name}_ns"),
                _ => Unfit(cell, "a time"),
            });
        }

        private long[] TimesOf(int column)
        {
            long[]?[] known = times ??= new long[Columns.Count][];
            if (Volatile.Read(ref known[column]) is long[] converted)
            {
                return converted;
            }
            var all = new long[checked(2 * Rows)];
            byte[] name = Encoding.UTF8.GetBytes(Columns[column].Name);
            fixed (byte* typesAt = types, heapAt = heap, nameAt = name)
            fixed (long* valuesAt = values, allAt = all)
            {
                KmbDetail* detail;
                uint error = Native.kmb_cells_to_times(
                    typesAt, (ulong*)valuesAt, (UIntPtr)Rows, (UIntPtr)Columns.Count,
                    heapAt, (UIntPtr)heap.Length, (UIntPtr)column, nameAt, (UIntPtr)name.Length,
                    allAt, &detail);
                Failure.Check(error, detail);
            }
            Volatile.Write(ref known[column], all);
            return all;
        }

        internal DateTime UtcTime(int row, int column) => Time(row, column).UtcDateTime;

        internal Guid Guid(int row, int column)
        {
            int cell = CellOf(row, column);
            return types[cell] == Abi.ParamString
                && System.Guid.TryParse(String(row, column), out Guid id)
                ? id
                : throw Unfit(cell, "a UUID");
        }

        /// <summary>An enum's value, from its number or its name.</summary>
        internal T Choice<T>(int row, int column)
            where T : struct, Enum
        {
            int cell = CellOf(row, column);
            if (types[cell] == Abi.ParamString)
            {
                return (T?)EnumNames.Of(typeof(T)).Parse(String(row, column)!)
                    ?? throw Unfit(cell, $"one of {typeof(T).Name}");
            }
            return (T?)EnumNames.Of(typeof(T)).Parse(Int64(row, column))
                ?? throw Unfit(cell, $"one of {typeof(T).Name}");
        }

        internal TimeSpan Duration(int row, int column) =>
            Parsed(row, column, Durations.Parse, "a TimeSpan such as 01:30:00 or PT1H30M");

#if NET8_0_OR_GREATER
        internal DateOnly Date(int row, int column) => Parsed<DateOnly>(
            row, column,
            text => DateOnly.TryParseExact(
                text, "O", CultureInfo.InvariantCulture, default, out DateOnly day) ? day : null,
            "a date such as 2026-01-31");

        internal TimeOnly Clock(int row, int column) => Parsed<TimeOnly>(
            row, column,
            text => TimeOnly.TryParseExact(
                text, ClockFormats, CultureInfo.InvariantCulture, default, out TimeOnly time)
                ? time
                : null,
            "a time of day such as 08:30:00");
#endif

        private T Parsed<T>(int row, int column, Func<string, T?> parse, string wanted)
            where T : struct
        {
            int cell = CellOf(row, column);
            return (types[cell] == Abi.ParamString ? parse(String(row, column)!) : null)
                ?? throw Unfit(cell, wanted);
        }

        internal bool Boolean(int row, int column)
        {
            int cell = CellOf(row, column);
            bool number = types[cell] == Abi.ParamInt64 || types[cell] == Abi.ParamBool;
            return number && (values[cell] == 0 || values[cell] == 1)
                ? values[cell] == 1
                : throw Unfit(cell, "a boolean");
        }

        /// <summary>Text; null for NULL.</summary>
        internal string? String(int row, int column)
        {
            int cell = CellOf(row, column);
            return (uint)types[cell] switch
            {
                Abi.ParamString => Encoding.UTF8.GetString(heap, Start(cell), Length(cell)),
                Abi.ParamNull => null,
                _ => throw Unfit(cell, "text"),
            };
        }

        /// <summary>Bytes, or the UTF-8 of text; null for NULL.</summary>
        internal byte[]? Bytes(int row, int column)
        {
            int cell = CellOf(row, column);
            return (uint)types[cell] switch
            {
                Abi.ParamString => heap.AsSpan(Start(cell), Length(cell)).ToArray(),
                Abi.ParamBytes => heap.AsSpan(Start(cell), Length(cell)).ToArray(),
                Abi.ParamNull => null,
                _ => throw Unfit(cell, "bytes"),
            };
        }

        internal object? Value(int row, int column)
        {
            int cell = CellOf(row, column);
            return (uint)types[cell] switch
            {
                Abi.ParamNull => null,
                Abi.ParamInt64 => values[cell],
                Abi.ParamFloat64 => BitConverter.Int64BitsToDouble(values[cell]),
                Abi.ParamBool => values[cell] != 0,
                Abi.ParamString when IsDecimal(cell) => Decimal(row, column),
                Abi.ParamString => String(row, column),
                _ => (object?)Bytes(row, column),
            };
        }

        private int Start(int cell) => (int)((ulong)values[cell] >> (int)Abi.CellOffsetShift);

        private int Length(int cell) => (int)(uint)values[cell];
    }
}

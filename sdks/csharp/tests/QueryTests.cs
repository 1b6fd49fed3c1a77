using System;
using System.Collections.Generic;
using System.Linq;
using System.Text;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of values, and of rows as the caller's types.</summary>
    public sealed class QueryTests
    {
        /// <summary>Every type of parameter is returned unchanged, by name and by index.</summary>
        [Test]
        public async Task ValuesKeepTheirTypes()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            byte[] blob = { 0, 1, 255 };
            object?[] parameters = { 7, 1.5, "é\0x", blob, null };
            const string Sql = "SELECT ? AS i, ? AS f, ? AS t, ? AS b, ? AS n";
            Row row = (await client.QueryAsync(Sql, parameters))[0];
            Check.Equal(7L, row["i"]);
            Check.Equal(7.0, row.GetDouble("i"));
            Check.Equal(1.5, row.GetDouble(1));
            Check.Equal("é\0x", row.GetString("t"));
            Check.Same(Encoding.UTF8.GetBytes("é\0x"), row.GetBytes("t")!);
            Check.Same(blob, row.GetBytes("b")!);
            Check.True(row.IsNull("n") && row.GetString(4) == null && row[4] == null, "n is null");
            Check.Same(
                new[] { "i", "f", "t", "b", "n" }, row.Columns.Select(column => column.Name));
            Check.True(
                (await client.QueryAsync("SELECT ?", new object[] { true }))[0].GetBoolean(0), "");
            Check.Equal("😀", (await client.QueryAsync<string>("SELECT ?", new[] { "😀" }))[0]);
            Check.Equal(-1L, (await client.QueryAsync<long>("SELECT ?", new object[] { -1L }))[0]);
        }

        /// <summary>Parameters bind by name, and errors name them.</summary>
        [Test]
        public async Task ParametersBindByName()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            const string Sql = "SELECT :c || @b || typeof($a) || :c";
            var named = new NamedParameters { ["a"] = null, ["@b"] = 7m, ["c"] = "é" };
            Check.Equal("é7nullé", (await client.QueryAsync<string>(Sql, named))[0]);
            Check.Equal("é7nullé", (await client.QueryAsync<string>(Sql, named.ToArray()))[0]);
            Check.Equal(1L, (await client.QueryAsync<long>("SELECT 1", null, default))[0]);
            named = new NamedParameters(new Dictionary<string, object?> { ["c"] = 1 });
            Task Query() => client.QueryAsync(Sql, named);
            var error = await Check.ThrowsAsync<InvalidArgumentException>(Query);
            Check.Equal("the parameter \"@b\" has no value", error.Detail);
            named["c"] = new object();
            error = await Check.ThrowsAsync<InvalidArgumentException>(Query);
            Check.True(error.Detail.Contains("parameters[c]"), error.Detail);
        }

        /// <summary>If a getter does not match the value, the error names the column and both
        /// types.</summary>
        [Test]
        public async Task GettersConvertNothing()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            Row row = (await client.QueryAsync("SELECT 'x' AS word, 2 AS two, x'61' AS data"))[0];
            var error = Check.Throws<InvalidArgumentException>(() => row.GetInt64("word"));
            Check.Equal("the column word holds text, not an integer", error.Detail);
            Check.Throws<InvalidArgumentException>(() => row.GetBoolean("two"));
            Check.Throws<InvalidArgumentException>(() => row.GetString("two"));
            error = Check.Throws<InvalidArgumentException>(() => row.GetString("data"));
            Check.Equal(
                "the column data holds bytes, not text; CAST it AS TEXT in the query",
                error.Detail);
            Check.Throws<InvalidArgumentException>(() => row.GetBytes("two"));
            Check.Throws<InvalidArgumentException>(() => row.GetDouble("word"));
            error = Check.Throws<InvalidArgumentException>(() => row["wrod"]?.ToString());
            Check.Equal("there is no column wrod; the columns are word, two, data", error.Detail);
            Check.Throws<InvalidArgumentException>(() => row[3]?.ToString());
            Check.Throws<InvalidArgumentException>(() => row.IsNull(-1));
        }

        private sealed class Reading
        {
            public long Id { get; set; }

            public string? DeviceName { get; set; }

            public double? Value { get; set; }

            public int Size { get; set; }

            public string Computed => $"{Id} {DeviceName} {Value} {Size}";
        }

        private readonly struct Made
        {
            public Made(long id, string deviceName)
            {
                Id = id < 1 ? throw new FormatException("too small") : id;
                DeviceName = deviceName;
            }

            public long Id { get; }

            public string DeviceName { get; }
        }

        /// <summary>Rows are converted to objects by properties or constructor, to tuples by order,
        /// and to plain values.</summary>
        [Test]
        public async Task RowsBecomeTypes()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            const string Sql =
                "SELECT 1 AS id, 'a' AS device_name, ? AS value, 3 AS size, 0 AS more";
            Check.Equal(
                "1 a 0.5 3",
                    (await client.QueryAsync<Reading>(Sql, new object?[] { 0.5 }))[0].Computed);
            Check.Equal(
                "1 a  3",
                    (await client.QueryAsync<Reading>(Sql, new object?[] { null }))[0].Computed);
            Made made = (await client.QueryAsync<Made>(Sql, new object?[] { null }))[0];
            Check.Equal((1L, "a"), (made.Id, made.DeviceName));
            Check.Equal(
                (1L, "x", (double?)null),
                (await client.QueryAsync<(long, string, double?)>("SELECT 1, 'x', NULL"))[0]);
            Check.Equal(null, (await client.QueryAsync<long?>("SELECT NULL"))[0]);
            Check.Equal("x", (await client.QueryAsync<object>("SELECT 'x'"))[0]);
        }

        private sealed class Fields
        {
            public long Id = -1;
            public DateTimeOffset Time = DateTimeOffset.MinValue;
        }

        /// <summary>Fields are assigned like properties, also a stream's id and a time.</summary>
        [Test]
        public async Task FieldsAndTimes()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            var time = new DateTimeOffset(2026, 1, 2, 3, 4, 5, TimeSpan.Zero);
            Fields made = (await client.QueryAsync<Fields>(
                "SELECT ? AS id, ? AS time", new object[] { new StreamId(7), time }))[0];
            Check.Equal((7L, time), (made.Id, made.Time));
        }

        private sealed class Strange
        {
            public TimeSpan At { get; set; }
        }

        private sealed class Narrow
        {
            public int Id { get; set; }
        }

        /// <summary>The error for a type that does not match names what is missing; an exception
        /// from its constructor is passed on.</summary>
        [Test]
        public async Task TypesThatDoNotFit()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            async Task Refused<T>(string sql, string part)
            {
                var error = await Check.ThrowsAsync<InvalidArgumentException>(
                    () => client.QueryAsync<T>(sql));
                Check.Contains(part, error.Detail);
            }

            await Refused<Reading>("SELECT 1 AS id", "DeviceName");
            await Refused<Strange>("SELECT 2 AS at", "TimeSpan");
            await Refused<Narrow>("SELECT 3000000000 AS id", "Id of Narrow: the column id");
            await Refused<long>("SELECT 1, 2", "2 columns");
            await Refused<(long, long)>("SELECT 1", "1 columns");
            await Refused<long>("SELECT 'x' AS word", "word holds text");
            await Refused<IDisposable>("SELECT 1", "no public constructor");
            await Refused<DayOfWeek>("SELECT 'x' AS day", "day holds text, not one of DayOfWeek");
            await Refused<EventArgs>("SELECT 1", "no property or field");
            await Check.ThrowsAsync<FormatException>(
                () => client.QueryAsync<Made>("SELECT 0 AS id, 'a' AS devicename"));
        }

        /// <summary>A cursor returns all rows of a result with many batches, as rows and as types,
        /// and a loop continues where the previous one stopped.</summary>
        [Test]
        public async Task CursorsReturnEveryRow()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(
                stream, Enumerable.Range(0, 20_000).Select(i => $"{i}").ToArray());
            long next = 5;
            await using (RowCursor<Row> rows = await client.QueryCursorAsync(
                "SELECT id FROM events WHERE id >= ?", new object[] { 5 }))
            {
                Check.Equal("id", rows.Columns[0].Name);
                await foreach (Row row in rows)
                {
                    Check.Equal(next++, row.GetInt64(0));
                    break;
                }
                await foreach (Row row in rows)
                {
                    Check.Equal(next++, row.GetInt64(0));
                }
            }
            Check.Equal(20_000L, next);
            RowCursor<long> typed =
                await client.QueryCursorAsync<long>("SELECT id FROM events ORDER BY id DESC");
            IAsyncEnumerator<long> late = typed.GetAsyncEnumerator();
            Check.True(await late.MoveNextAsync(), "there are rows");
            Check.Equal(19_999L, late.Current);
            typed.Dispose();
            await Check.ThrowsAsync<ClosedException>(async () => await late.MoveNextAsync());
        }
    }
}

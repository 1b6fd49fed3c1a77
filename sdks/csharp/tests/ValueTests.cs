using System;
using System.Linq;
using System.Text;
using System.Text.Json;
using System.Threading.Tasks;
using Newtonsoft.Json;
using Newtonsoft.Json.Linq;
using JsonSerializer = System.Text.Json.JsonSerializer;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests that values keep their meaning: times, numbers, names, and all of them in
    /// JSON.</summary>
    public sealed class ValueTests
    {
        private static readonly DateTimeOffset Moment =
            new DateTimeOffset(2026, 12, 21, 3, 2, 3, TimeSpan.FromHours(2)).AddTicks(1_234_567);

        private static async Task<object?> EchoAsync(KimberliteClient client, object? value) =>
            (await client.QueryAsync("SELECT ?", new[] { value }))[0][0];

        private sealed class Visit
        {
            public long Id { get; set; }

            public DateTimeOffset Timestamp { get; set; }

            public DateTime TimestampNs { get; set; }
        }

        /// <summary>The time columns of an event return its time, and conditions with times find
        /// it.</summary>
        [Test]
        public async Task TimesMeanTheSameMoment()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            DateTimeOffset time = (await client.AppendAsync(stream, "a")).Timestamp;
            Visit visit = (await client.QueryAsync<Visit>(
                "SELECT id, timestamp, timestamp_ns FROM events"))[0];
            Check.Equal(time.ToUnixTimeSeconds(), visit.Timestamp.ToUnixTimeSeconds());
            Check.Equal((time.UtcDateTime, DateTimeKind.Utc),
                (visit.TimestampNs, visit.TimestampNs.Kind));
            async Task<long> Found(string condition, object value) =>
                (await client.QueryAsync<long>(
                    $"SELECT count(*) FROM events WHERE {condition}", new[] { value }))[0];
            foreach (string column in new[] { "timestamp", "timestamp_ns" })
            {
                Check.Equal(1L, await Found($"{column} > ?", time.AddHours(-1)));
                Check.Equal(0L, await Found($"{column} < ?", time.AddHours(-1)));
                Check.Equal(1L, await Found($"{column} < ?", time.UtcDateTime.AddHours(1)));
                Check.Equal(0L, await Found($"{column} > ?", time.AddHours(1)));
            }
        }

        /// <summary>A time in any zone is returned as the same moment.</summary>
        [Test]
        public async Task TimesAreReturned()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            object[] moment = { Moment };
            Check.Equal(Moment, (await client.QueryAsync<DateTimeOffset>("SELECT ?", moment))[0]);
            Check.Equal(
                Moment.UtcDateTime, (await client.QueryAsync<DateTime>("SELECT ?", moment))[0]);
            Check.Equal("2026-12-21T01:02:03.123456700Z", await EchoAsync(client, Moment));
            Check.Equal(
                "2026-12-21T01:02:03.000000Z",
                await EchoAsync(client, new DateTime(2026, 12, 21, 1, 2, 3, DateTimeKind.Utc)));
        }

        /// <summary>An integer can be read as a time if its unit is certain, and is refused
        /// otherwise.</summary>
        [Test]
        public async Task IntegersAsTimes()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            async Task<DateTimeOffset> Read(string value) =>
                (await client.QueryAsync($"SELECT {value}"))[0].GetDateTimeOffset(0);
            DateTimeOffset second = DateTimeOffset.FromUnixTimeSeconds(1_797_814_923);
            Check.Equal(second, await Read("1797814923 AS at"));
            Check.Equal(second.AddMilliseconds(123), await Read("1797814923123 AS at_ms"));
            Check.Equal(second.AddTicks(1_234_560), await Read("1797814923123456 AS at_us"));
            Check.Equal(second.AddTicks(1_234_567), await Read("1797814923123456789 AS at_ns"));
            Check.Equal(second.AddTicks(1_234_567), await Read("1797814923123456789 AS at"));
            Check.Equal(
                DateTimeOffset.UnixEpoch.AddMilliseconds(-1), await Read("-1 AS born_ms"));
            Check.Equal(DateTimeOffset.UnixEpoch.AddDays(-1), await Read("'1969-12-31' AS born"));
            async Task Refused(string value, string detail)
            {
                var error = await Check.ThrowsAsync<InvalidArgumentException>(() => Read(value));
                Check.Contains(detail, error.Detail);
            }

            await Refused("1797814923123 AS at", "AS: at_ms, at_us or at_ns");
            await Refused("9223372036854775807 AS at_ms", "at_ms");
            await Refused("2461395.5 AS julian", "julian holds a floating-point number");
            await Refused("'soon' AS at", "at holds text");
            await Refused("NULL AS at", "at holds NULL");
        }

        /// <summary>A query at an event's own time includes that event.</summary>
        [Test]
        public async Task AsOfAnEventsOwnTime()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            for (long number = 1; number <= 20; number++)
            {
                At then = At.Time((await client.AppendAsync(stream, "a")).Timestamp);
                const string Sql = "SELECT count(*) FROM events";
                Check.Equal(number, (await client.QueryAtAsync<long>(then, Sql))[0]);
            }
        }

        private enum Ward
        {
            Surgery = 3,
        }

        private sealed class Row2
        {
            public decimal Price { get; set; }

            public Guid Id { get; set; }

            public Ward Ward { get; set; }

            public Ward? Named { get; set; }
        }

        /// <summary>Common types are converted to what SQL and JSON have for them, and can be read
        /// back.</summary>
        [Test]
        public async Task ParametersOfManyTypes()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            Guid id = Guid.NewGuid();
            object[] values = { 19.99m, id, (int)Ward.Surgery, "Surgery" };
            Row2 row = (await client.QueryAsync<Row2>(
                "SELECT ? AS price, ? AS id, ? AS ward, ? AS named", values))[0];
            Check.Equal(
                (19.99m, id, Ward.Surgery, (Ward?)Ward.Surgery),
                (row.Price, row.Id, row.Ward, row.Named));
            Check.Equal(19.99, await EchoAsync(client, 19.99m));
            Check.Equal(7L, await EchoAsync(client, 7.00m));
            Check.Equal(long.MinValue, await EchoAsync(client, (decimal)long.MinValue));
            Check.Equal(id.ToString(), await EchoAsync(client, id));
            Check.Equal(5L, await EchoAsync(client, 5UL));
            Check.Equal(null, await EchoAsync(client, DBNull.Value));
            Check.Same(
                new byte[] { 1 },
                (byte[])(await EchoAsync(client, new ReadOnlyMemory<byte>(new byte[] { 1 })))!);
        }

        /// <summary>Decimals keep their digits in both directions, and are never rounded to
        /// fit.</summary>
        [Test]
        public async Task DecimalsAreExact()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            const string Cast = "SELECT decimal(?, 38, 9)";
            async Task<Row> RowOf(object value) =>
                (await client.QueryAsync(Cast, new[] { value }))[0];
            foreach (decimal value in new[] { -12.5m, 0m, 1234567890123456.789m, decimal.MinValue })
            {
                object[] values = { FormattableString.Invariant($"{value}") };
                Check.Equal(value, (await RowOf(values[0]))[0]);
                Check.Equal(value, (await client.QueryAsync<decimal>(Cast, values))[0]);
            }
            Check.Equal(-12.5, (await RowOf(-12.5m)).GetDouble(0));
            Check.Equal(700L, (await RowOf(700)).GetInt64(0));
            const string Long = "1234567890123456789012345.123456789";
            Row row = await RowOf(Long);
            Check.Equal(Long, row.GetString(0));
            Check.Throws<InvalidArgumentException>(() => row.GetDecimal(0));
            Check.Throws<InvalidArgumentException>(() => row.GetInt64(0));
        }

        /// <summary>A type that SQL does not have is refused with an alternative that
        /// works.</summary>
        [Test]
        public async Task ParametersThatAreRefused()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            async Task Refused(object value, string detail)
            {
                var error = await Check.ThrowsAsync<InvalidArgumentException>(
                    () => EchoAsync(client, value));
                Check.Contains(detail, error.Detail);
            }

            await Refused(new[] { 1, 2 }, "IN (SELECT value FROM json_each(?))");
            await Refused(new DateTime(2026, 1, 2), "it has no time zone");
            await Refused(0.1234567890123456789m, "round it to 15 digits");
            await Refused(ulong.MaxValue, "2^63 - 1");
            await Refused(new Version(1, 0), "a DateTimeOffset");
            object[] list = { JsonSerializer.Serialize(new[] { 1, 3 }) };
            Check.Same(new[] { 1L, 3L }, await client.QueryAsync<long>(
                "WITH t AS (SELECT 1 AS id UNION SELECT 2 UNION SELECT 3) "
                + "SELECT id FROM t WHERE id IN (SELECT value FROM json_each(?))", list));
        }

        private sealed class Named
        {
            public long Id { get; set; }
        }

        /// <summary>Access by a repeated name is an error; access by index works.</summary>
        [Test]
        public async Task RepeatedNames()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            const string Sql = "SELECT 1 AS id, 2 AS id, 3 AS more";
            Row row = (await client.QueryAsync(Sql))[0];
            Check.Equal((1L, 2L, 3L), (row[0], row[1], row["more"]));
            Check.Equal((1L, 2L, 3L), (await client.QueryAsync<(long, long, long)>(Sql))[0]);
            void Twice(InvalidArgumentException error) => Check.Contains(
                "several columns are called id; give each its own name with AS",
                error.Detail);
            Twice(Check.Throws<InvalidArgumentException>(() => row["id"]?.ToString()));
            Twice(await Check.ThrowsAsync<InvalidArgumentException>(
                () => client.QueryAsync<Named>(Sql)));
            Twice(Check.Throws<InvalidArgumentException>(() => JsonSerializer.Serialize(row)));
            Twice(Check.Throws<InvalidArgumentException>(() => JsonConvert.SerializeObject(row)));
        }

        /// <summary>Both JSON libraries of .NET convert rows with all their values.</summary>
        [Test]
        public async Task RowsInJson()
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            QueryResult<Row> rows = await client.QueryAsync(
                "SELECT 9223372036854775807 AS id, 1.5 AS \"a \"\"b\"\"\", 'é' AS text, "
                + "x'00ff' AS data, NULL AS none UNION ALL SELECT 2, 2.5, '', x'', 0");
            string json = JsonSerializer.Serialize(new { rows });
            JsonElement all = JsonDocument.Parse(json).RootElement.GetProperty("rows");
            Check.Equal(2, all.GetArrayLength());
            Check.Equal(long.MaxValue, all[0].GetProperty("id").GetInt64());
            Check.Equal(1.5, all[0].GetProperty("a \"b\"").GetDouble());
            Check.Equal("é", all[0].GetProperty("text").GetString());
            Check.Same(new byte[] { 0, 255 }, all[0].GetProperty("data").GetBytesFromBase64());
            Check.Equal(JsonValueKind.Null, all[0].GetProperty("none").ValueKind);
            Check.True(
                JToken.DeepEquals(
                    JToken.Parse(json), JToken.Parse(JsonConvert.SerializeObject(new { rows }))),
                "both write the same");
        }

        /// <summary>They also convert events and everything else that contains bytes.</summary>
        [Test]
        public async Task EventsInJson()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            await client.AppendAsync(stream, new[] { new byte[] { 0, 255 }, new byte[] { 65 } });
            Page page = await client.ReadAsync(stream);
            string json = JsonSerializer.Serialize(page);
            JsonElement one = JsonDocument.Parse(json).RootElement[1];
            Check.Equal(1L, one.GetProperty("Offset").GetInt64());
            Check.Equal(page[1].Timestamp, one.GetProperty("Timestamp").GetDateTimeOffset());
            Check.Same(new byte[] { 65 }, one.GetProperty("Data").GetBytesFromBase64());
            Check.Equal("A", one.GetProperty("Text").GetString());
            JToken other = JToken.Parse(JsonConvert.SerializeObject(page));
            Check.True(JToken.DeepEquals(JToken.Parse(json), other), "both write the same");
            StreamInfo info = await client.GetStreamAsync(stream);
            string head = Convert.ToBase64String(info.Head.ToArray());
            Check.Equal(head, JsonDocument.Parse(JsonSerializer.Serialize(info)).RootElement
                .GetProperty("Head").GetString());
            Check.Equal(
                info.HeadHex,
                (string?)JToken.Parse(JsonConvert.SerializeObject(info))["HeadHex"]);
            Check.Equal(head, JsonDocument.Parse(JsonSerializer.Serialize(
                await client.VerifyAsync(stream))).RootElement.GetProperty("Head").GetString());
        }
    }
}

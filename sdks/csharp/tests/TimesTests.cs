using System;
using System.IO;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Every SDK reads the same time from a cell, or none.</summary>
    public sealed class TimesTests
    {
        [Test]
        public async Task SharedTimes()
        {
            await using var client = await KimberliteClient.ConnectAsync("memory:");
            Stream cases = GetType().Assembly.GetManifestResourceStream("times.tsv")!;
            using var lines = new StreamReader(cases);
            while ((await lines.ReadLineAsync())?.Split('\t') is string[] test)
            {
                string sql = $"SELECT * FROM (VALUES (1), (2)), ({test[0]})";
                Row row = (await client.QueryAsync(sql))[1];
                if (long.TryParse(test[1], out long microseconds))
                {
                    TimeSpan since = row.GetDateTimeOffset(1) - DateTimeOffset.UnixEpoch;
                    Check.Equal(microseconds, since.Ticks / 10);
                }
                else
                {
                    Check.Throws<InvalidArgumentException>(() => row.GetDateTimeOffset(1));
                }
            }
        }
    }
}

using System;
using System.Linq;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Compliance patterns: who read a record, what was known when, who can see it, and
/// proof.</summary>
/// <remarks>Arguments: [ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class CompliancePatterns
{
    private static async Task<long> CorrectAsync(KimberliteClient client, StreamId doses)
    {
        // cut-begin correct
        AppendResult appended = await client.AppendAsync(
            doses, "{\"patient\": 7, \"drug\": \"amoxicillin\", \"mg\": 5000}");
        await client.AppendAsync(
            doses,
            "{\"patient\": 7, \"drug\": \"amoxicillin\", \"mg\": 500, "
            + $"\"corrects\": {appended.FirstOffset}}}");
        // cut-end
        return appended.Position;
    }

    private static async Task<bool> KnownThenAsync(KimberliteClient client, long before)
    {
        // cut-begin past
        string sql = "SELECT data ->> '$.mg' FROM doses ORDER BY id DESC LIMIT 1";
        long then = (await client.QueryAtAsync<long>(At.Position(before), sql))[0];
        long now = (await client.QueryAsync<long>(sql))[0];
        Console.WriteLine($"the nurse saw {then} mg; today the record says {now} mg");
        // cut-end
        return then == 5000 && now == 500;
    }

    private static async Task<bool> WhoReadAsync(KimberliteClient client, StreamId doses)
    {
        await client.ReadAsync(doses);
        // cut-begin audit
        string sql = @"
            SELECT timestamp, data ->> '$.principal' AS who, data ->> '$.event' AS what
            FROM _audit
            WHERE data ->> '$.stream' = ?1 COLLATE NOCASE
               OR ?1 COLLATE NOCASE IN
                  (SELECT value ->> '$.stream' FROM json_each(data, '$.streams'))
            ORDER BY id";
        QueryResult<Row> records = await client.QueryAsync(sql, new[] { "Doses" });
        foreach (Row record in records)
        {
            Console.WriteLine($"{record["timestamp"]} {record["who"]} {record["what"]}");
        }
        // cut-end
        // The stream was read through the API, and before that with SQL.
        return new[] { "access_started", "query_started" }
            .All(what => records.Any(record => record.GetString("what") == what));
    }

    private static async Task<bool> OnlyIfUnchangedAsync(KimberliteClient client, StreamId doses)
    {
        long endsAt = 0;
        // cut-begin expected
        long expected = (await client.GetStreamAsync(doses)).NextOffset;
        await client.AppendAsync(doses, "{\"patient\": 9, \"mg\": 400}"); // another client
        try
        {
            var unchanged = new AppendOptions { ExpectedOffset = expected };
            await client.AppendWithAsync(doses, "{\"decision\": \"discharge\"}", unchanged);
        }
        catch (OffsetMismatchException e)
        {
            endsAt = e.Value;
            Console.WriteLine(
                $"read the events since {expected} first: the next offset is now {endsAt}");
        }
        // cut-end
        return endsAt == expected + 1;
    }

    private static async Task<bool> IsolatedAsync(string address)
    {
        if (!address.StartsWith("memory:"))
        {
            return true;
        }
        // cut-begin isolation
        await using KimberliteClient other = await KimberliteClient.ConnectAsync(
            new KimberliteOptions(address) { TenantId = 2 });
        try
        {
            await other.GetStreamAsync("doses");
        }
        catch (StreamNotFoundException)
        {
            return true; // the stream does not exist for tenant 2
        }
        // cut-end
        return false;
    }

    private static async Task<bool> ProofAsync(KimberliteClient client, StreamId doses)
    {
        // cut-begin proof
        Verification server = await client.VerifyAsync(doses);
        Verification local = await client.VerifyLocallyAsync(doses);
        bool same = local.Valid && local.HeadHex == server.HeadHex;
        Console.WriteLine($"{local.Count} events, head {local.HeadHex}, verified locally: {same}");
        // cut-end
        return same;
    }

    private static void Check(bool held, string pattern)
    {
        if (!held)
        {
            throw new InvalidOperationException($"{pattern} did not hold");
        }
    }

    private static async Task Main(string[] arguments)
    {
        string address = arguments.Length > 0 ? arguments[0] : "memory:patterns";
        var options = new KimberliteOptions(address);
        if (arguments.Length > 2)
        {
            (options.AuthToken, options.TlsCaFile) = (arguments[1], arguments[2]);
        }
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
        StreamId doses = await client.CreateStreamAsync("doses", DataClass.Phi);
        Check(await KnownThenAsync(client, await CorrectAsync(client, doses)), "the past");
        Check(await WhoReadAsync(client, doses), "the audit");
        Check(await OnlyIfUnchangedAsync(client, doses), "the expected offset");
        Check(await IsolatedAsync(address), "isolation");
        Check(await ProofAsync(client, doses), "the proof");
        Console.WriteLine("every pattern held");
    }
}

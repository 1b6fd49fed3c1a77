using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.Globalization;
using System.Linq;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>The C# SDK's benchmark program; it has the commands of src/bin/throughput.rs.
/// Additional commands are <c>zero</c> (pages in the library's memory) and <c>events</c> (a copy
/// of the data of each event).</summary>
internal sealed class Sdk
{
    private static readonly byte[] One = new byte[100];

    /// <summary>The warm-up time of each workload on each backend, after which its code is
    /// compiled.</summary>
    private static readonly TimeSpan WarmUpTime = TimeSpan.FromSeconds(1);

    private static readonly HashSet<string> Compiled = new HashSet<string>();

    private readonly KimberliteClient client;
    private readonly StreamId stream;
    private readonly string address;
    private readonly string sql;
    private readonly List<RetainedPage> held = new List<RetainedPage>();

    private Sdk(KimberliteClient client, string address, StreamId stream, string name)
    {
        this.address = address;
        this.client = client;
        this.stream = stream;
        sql = $"SELECT id, timestamp, data FROM {name}";
    }

    private static async Task<Sdk> StartAsync(
        KimberliteClient client, string address, string name) =>
        new Sdk(client, address, await client.CreateStreamAsync(name, DataClass.NonPhi), name);

    private async Task<long> AppendAsync(int batches, Events events)
    {
        long appended = 0;
        for (int i = 0; i < batches; i++)
        {
            appended += (await client.AppendAsync(stream, events)).Count;
        }
        return appended;
    }

    /// <summary>Keeps the measured stream, and a database in memory, as large as the Rust
    /// program's.</summary>
    private async Task WarmUpAsync(string[] words)
    {
        bool appends = words.Contains("append") || words.Contains("typed");
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < WarmUpTime;)
        {
            await using KimberliteClient? scratch = appends && address == "memory:"
                ? await KimberliteClient.ConnectAsync(address)
                : null;
            Sdk target = appends ? await StartAsync(scratch ?? client, address, "warm_up") : this;
            await target.WorkAsync(words);
        }
    }

    private async Task<long> PagesAsync()
    {
        long events = 0;
        await foreach (Page page in client.ReadPagesAsync(stream))
        {
            events += page.DataBytes / 100;
        }
        return events;
    }

    private async Task<long> ViewsAsync()
    {
        long events = 0;
        await client.ForEachPageAsync(stream, page => events += page.DataBytes / 100);
        return events;
    }

    private async Task<long> EventsAsync()
    {
        long events = 0;
        await foreach (Page page in client.ReadPagesAsync(stream))
        {
            foreach (Event one in page)
            {
                events += one.Data.ToArray().Length / 100;
            }
        }
        return events;
    }

    private async Task<long> QueryAsync()
    {
        long rows = 0;
        await using RowCursor<Row> cursor = await client.QueryCursorAsync(sql);
        await foreach (Row row in cursor)
        {
            rows += row.GetInt64(0) >= 0 && row.GetInt64(1) > 0 && row.GetBytes(2)!.Length > 0 ? 1
                : 0;
        }
        return rows;
    }

    private Task OnceAsync(string what, StreamId from) =>
        what == "append" ? (Task)client.AppendAsync(from, One) : client.ReadAsync(from, 0, 1);

    private async Task<string> LatencyAsync(string what, int count)
    {
        // In a long-running program the code is compiled. The warm-up uses its own stream, so that
        // the measured one stays as long as the Rust program's.
        if (Compiled.Add("latency " + what))
        {
            StreamId other = await client.CreateStreamAsync("compiled", DataClass.NonPhi);
            var clock = Stopwatch.StartNew();
            while (clock.Elapsed < WarmUpTime)
            {
                await OnceAsync(what, other);
            }
        }
        for (int i = 0; i < count / 10; i++)
        {
            await OnceAsync(what, stream);
        }
        var times = new double[count];
        for (int i = 0; i < count; i++)
        {
            long start = Stopwatch.GetTimestamp();
            await OnceAsync(what, stream);
            times[i] = (Stopwatch.GetTimestamp() - start) * 1e6 / Stopwatch.Frequency;
        }
        Array.Sort(times);
        return Format(times[(count - 1) / 2]) + " " + Format(times[(int)((count - 1) * 0.99)]);
    }

    private static string Format(double number) => number.ToString(CultureInfo.InvariantCulture);

    private async Task<long> FourCallersAsync(string[] words)
    {
        var callers = Enumerable.Range(0, 4).Select(_ => Task.Run(() => WorkAsync(words)));
        return (await Task.WhenAll(callers)).Sum();
    }

    private Task<long> WorkAsync(string[] words) => words[0] switch
    {
        "four" => FourCallersAsync(words[1..]),
        "append" => AppendAsync(int.Parse(words[1]), Batches.Plain),
        "typed" => AppendAsync(int.Parse(words[1]), Batches.Typed),
        "pages" => PagesAsync(),
        "zero" => ViewsAsync(),
        "events" => EventsAsync(),
        "query" => QueryAsync(),
        _ => throw new ArgumentException($"unknown command {words[0]}"),
    };

    private async Task<string> AnswerAsync(string[] words)
    {
        if (words[0] == "latency")
        {
            return await LatencyAsync(words[1], int.Parse(words[2]));
        }
        if (words[0] == "hold")
        {
            return Format(await HoldAsync());
        }
        if (Compiled.Add(words[0] + " " + address))
        {
            await WarmUpAsync(words);
        }
        var clock = Stopwatch.StartNew();
        long done = await WorkAsync(words);
        return Format(done / clock.Elapsed.TotalSeconds);
    }

    /// <summary>Keeps every page of the stream until the program exits.</summary>
    private async Task<long> HoldAsync()
    {
        long events = 0;
        await client.ForEachPageAsync(stream, page =>
        {
            held.Add(page.Retain());
            events += page.Count;
        });
        GC.Collect();
        return events;
    }

    private static async Task Main()
    {
        Sdk? work = null;
        string? line;
        while ((line = Console.ReadLine()) != null)
        {
            string[] words = line.Split(' ');
            if (words[0] == "open")
            {
                work?.client.Dispose();
                string? token = words[2] == "-" ? null : words[2];
                var options = new KimberliteOptions(words[1]) { AuthToken = token };
                work = await StartAsync(
                    await KimberliteClient.ConnectAsync(options), words[1], words[3]);
                Console.WriteLine(0);
            }
            else
            {
                work ??= await StartAsync(
                    await KimberliteClient.ConnectAsync("memory:"), "memory:", "events");
                Console.WriteLine(await work.AnswerAsync(words));
            }
        }
        if (work != null)
        {
            await work.client.DisposeAsync();
        }
    }
}

/// <summary>The appended events, built on first use so that a cold start omits them.</summary>
internal static class Batches
{
    internal static readonly byte[][] Plain =
        Enumerable.Range(0, 1000).Select(_ => new byte[100]).ToArray();

    internal static readonly NewEvent[] Typed =
        Plain.Select((data, i) => new NewEvent(data, "visit.recorded", $"patient/{i}")).ToArray();
}

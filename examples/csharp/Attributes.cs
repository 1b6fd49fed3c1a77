using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Events that say what has happened, to whom and when; also as CloudEvents.</summary>
/// <remarks>Its arguments are [ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class Attributes
{
    private static async Task<StreamId> AppendAsync(KimberliteClient client)
    {
        // cut-begin append
        StreamId visits = await client.CreateStreamAsync("visits", DataClass.Phi);
        var visit = new NewEvent("{\"room\": 7}", type: "visit.created", subject: "patient/7")
            .WithTime(new DateTimeOffset(2026, 3, 1, 12, 0, 0, TimeSpan.Zero));
        await client.AppendAsync(visits, visit);
        // cut-end
        return visits;
    }

    private static async Task ReadAsync(KimberliteClient client, StreamId visits)
    {
        // cut-begin read
        await foreach (Event one in client.ReadAllAsync(visits))
        {
            Console.WriteLine($"{one.Type} {one.Subject}");
        }
        // cut-end
    }

    private static async Task CloudEventsAsync(KimberliteClient client, StreamId visits)
    {
        // cut-begin cloudevents
        string json = @"{""specversion"": ""1.0"", ""id"": ""e-1"", ""source"": ""/desk"",
            ""type"": ""visit.closed"", ""subject"": ""patient/7"", ""data"": {""room"": 7}}";
        AppendResult appended = await client.AppendAsync(visits, NewEvent.FromCloudEvents(json));
        Page page = await client.ReadAsync(visits, appended.FirstOffset, 1);
        Console.WriteLine(page[0].ToCloudEvent("/clinic/visits"));
        // cut-end
    }

    private static async Task ActingAsync(KimberliteClient client, StreamId visits)
    {
        // cut-begin acting
        KimberliteClient doctor = client.ActingFor("dr-lee", purpose: "treatment");
        await doctor.AppendAsync(visits, new NewEvent("{}", "note.added", "patient/7"));
        // cut-end
    }

    private static async Task FilterAsync(KimberliteClient client, StreamId visits)
    {
        // cut-begin filter
        var patient = new ReadOptions { Filter = EventFilter.All.WithSubjects("patient/7") };
        await foreach (Event one in client.ReadAllWithAsync(visits, patient))
        {
            Console.WriteLine($"about patient/7: {one.Offset} {one.Type}");
        }
        // cut-end
    }

    private static async Task Main(string[] arguments)
    {
        var options = new KimberliteOptions(arguments.Length > 0 ? arguments[0] : "memory:");
        if (arguments.Length > 2)
        {
            options.AuthToken = arguments[1];
            options.TlsCaFile = arguments[2];
        }
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
        StreamId visits = await AppendAsync(client);
        await ReadAsync(client, visits);
        await CloudEventsAsync(client, visits);
        await ActingAsync(client, visits);
        await FilterAsync(client, visits);
    }
}

using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Create, read, update and delete over an append-only log: the current state is a
/// query.</summary>
/// <remarks>Arguments: [ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class Crud
{
    private const string Current = @"
        SELECT data ->> '$.id' AS id, data ->> '$.name' AS name, data ->> '$.phone' AS phone
        FROM contacts
        WHERE id IN (SELECT MAX(id) FROM contacts GROUP BY data ->> '$.id')
          AND data ->> '$.deleted' IS NULL
        ORDER BY 1";

    private sealed class Contact
    {
        public long Id { get; set; }

        public string Name { get; set; } = "";

        public string Phone { get; set; } = "";
    }

    private static async Task ShowAsync(KimberliteClient client, string title)
    {
        Console.WriteLine(title);
        foreach (Contact contact in await client.QueryAsync<Contact>(Current))
        {
            Console.WriteLine($"  {contact.Id}: {contact.Name}, {contact.Phone}");
        }
    }

    private static async Task Main(string[] arguments)
    {
        var options = new KimberliteOptions(arguments.Length > 0 ? arguments[0] : "memory:");
        if (arguments.Length > 2)
        {
            (options.AuthToken, options.TlsCaFile) = (arguments[1], arguments[2]);
        }
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
        StreamId contacts = await client.CreateStreamAsync("contacts", DataClass.NonPhi);
        // Each event is a contact's new state; nothing is overwritten.
        await client.AppendAsync(contacts, "{\"id\": 1, \"name\": \"Ada\", \"phone\": \"100\"}");
        await client.AppendAsync(contacts, "{\"id\": 2, \"name\": \"Grace\", \"phone\": \"200\"}");
        await ShowAsync(client, "created:");

        await client.AppendAsync(contacts, "{\"id\": 2, \"name\": \"Grace\", \"phone\": \"201\"}");
        await ShowAsync(client, "updated:");

        await client.AppendAsync(contacts, "{\"id\": 1, \"deleted\": true}");
        await ShowAsync(client, "deleted:");

        // Two writers: an append based on outdated data is refused.
        long end = (await client.GetStreamAsync(contacts)).NextOffset;
        await client.AppendAsync(
            contacts, "{\"id\": 2, \"name\": \"Grace H.\", \"phone\": \"201\"}");
        try
        {
            var unchanged = new AppendOptions { ExpectedOffset = end };
            await client.AppendWithAsync(contacts, "{\"id\": 2}", unchanged);
        }
        catch (OffsetMismatchException e)
        {
            Console.WriteLine($"refused: the next offset is {e.Value}, not {end}");
        }

        long history = (await client.QueryAsync<long>("SELECT COUNT(*) FROM contacts"))[0];
        Console.WriteLine($"history: {history} events, all still there");
    }
}

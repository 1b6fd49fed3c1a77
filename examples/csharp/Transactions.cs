using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Appends to several streams, all or nothing.</summary>
/// <remarks>Its arguments are [ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class Transactions
{
    private static async Task OrderAsync(KimberliteClient client)
    {
        StreamId stock = await client.CreateStreamAsync("stock", DataClass.NonPhi);
        StreamId orders = await client.CreateStreamAsync("orders", DataClass.NonPhi);
        // cut-begin order
        long seen = (await client.GetStreamAsync(stock)).NextOffset;
        await client.TransactAsync(new[]
        {
            new StreamAppend(stock, "{\"item\": 7, \"change\": -1}", expectedOffset: seen),
            new StreamAppend(orders, "{\"item\": 7}"),
        });
        // cut-end
    }

    private static async Task TransferAsync(KimberliteClient client)
    {
        StreamId from = await client.CreateStreamAsync("account-1", DataClass.NonPhi);
        StreamId to = await client.CreateStreamAsync("account-2", DataClass.NonPhi);
        StreamId frozen = await client.CreateStreamAsync("frozen", DataClass.NonPhi);
        // cut-begin transfer
        long fromEnd = (await client.GetStreamAsync(from)).NextOffset;
        long toEnd = (await client.GetStreamAsync(to)).NextOffset;
        long frozenEnd = (await client.GetStreamAsync(frozen)).NextOffset;
        await client.TransactAsync(
            new[] { new StreamAppend(from, "-30", fromEnd), new StreamAppend(to, "30", toEnd) },
            unchanged: new[] { new StreamOffset(frozen, frozenEnd) });
        // cut-end
    }

    private static async Task RegisterAsync(KimberliteClient client)
    {
        StreamId users = await client.CreateStreamAsync("users", DataClass.NonPhi);
        // cut-begin unique
        await client.CreateIndexAsync("users", "email", new CreateIndexOptions { Unique = true });
        foreach (string user in new[] { "user/1", "user/2" })
        {
            var registered = new NewEvent("{\"email\": \"ann@example.com\"}", subject: user);
            try
            {
                await client.AppendWithAsync(users, registered, new AppendOptions());
            }
            catch (KimberliteException e) when (e.Reason == ErrorReason.ValueTaken)
            {
                Console.WriteLine("the address is taken");
            }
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
        await OrderAsync(client);
        await TransferAsync(client);
        await RegisterAsync(client);
    }
}

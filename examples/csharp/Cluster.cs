using System;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Connects to a cluster. The client finds the leader and follows it through
/// failovers.</summary>
/// <remarks>Arguments: [ADDRESS,ADDRESS,ADDRESS [TOKEN CA_FILE]].</remarks>
internal static class Cluster
{
    private static async Task Main(string[] arguments)
    {
        string[] members = (arguments.Length > 0 ? arguments[0] : "memory:").Split(',');
        string? token = arguments.Length > 1 ? arguments[1] : null;
        string caFile = arguments.Length > 2 ? arguments[2] : "";
        // cut-begin connect
        // For example tls://db1.internal:5432, tls://db2.internal:5432 and tls://db3.internal:5432.
        var options = new KimberliteOptions(members)
        {
            TenantId = 1,
            AuthToken = token,
            TlsCaFile = caFile,
        };
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(options);
        // cut-end
        Console.WriteLine($"connected: {(await client.ListStreamsAsync()).Count} streams");
    }
}

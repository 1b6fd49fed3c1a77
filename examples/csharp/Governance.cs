using System;
using System.IO;
using System.Threading.Tasks;
using Kimberlite.Client;

/// <summary>Retention, legal holds, proofs, a denied call and erasure.</summary>
/// <remarks>First run
/// <c>kimberlite key new --signing clinic.example/db sign.key > sign.pub</c>.</remarks>
internal static class Governance
{
    private static async Task RetainAsync(KimberliteClient client, StreamId invoices)
    {
        // cut-begin retain
        await client.SetPolicyAsync(new SetPolicyOptions
        {
            Stream = invoices,
            KeepFor = TimeSpan.FromDays(2192),
            Locked = true,
        });
        await client.PlaceHoldAsync("case-12", new PlaceHoldOptions { Subject = "patient/7" });
        // Release the hold when the case closes.
        await client.ReleaseHoldAsync("case-12");
        // cut-end
    }

    private static async Task ProveAsync(KimberliteClient client, StreamId visits)
    {
        string publicKey = await File.ReadAllTextAsync("sign.pub");
        // cut-begin prove
        string origin = (await client.SignedCheckpointAsync()).Split('\n')[0];
        string proof = await client.ProveAsync(visits, 0);
        // The recipient needs no database.
        ProvenEvent proven = Proofs.VerifyProof(proof, publicKey, origin);
        Console.WriteLine($"proven: {proven.StreamName} {proven.Subject}");
        // cut-end
    }

    private static async Task EraseWithoutPermissionAsync(KimberliteClient service)
    {
        // cut-begin denied
        KimberliteClient user = service.ActingFor("user/42", purpose: "support");
        try
        {
            await user.EraseSubjectAsync("request-81", "patient/7", new EraseSubjectOptions());
        }
        catch (PermissionDeniedException)
        {
            Console.WriteLine("denied: ask an administrator");
        }
        // cut-end
    }

    private static async Task EraseAsync(KimberliteClient client)
    {
        // cut-begin erase
        ErasureOutcome outcome = await client.EraseSubjectsAsync(
            "request-81", new[] { "patient/7" }, new EraseSubjectsOptions());
        Console.WriteLine($"{outcome.Receipt.Erased} erased, {outcome.Receipt.Kept} kept");
        RemovalStatus status =
            await client.RemovalStatusAsync(new RemovalStatusOptions { Reference = "request-81" });
        if (status.IsRemoved)
        {
            Console.WriteLine("removed from every member");
        }
        // cut-end
    }

    private static async Task<StreamId> SeedAsync(KimberliteClient client, string name)
    {
        StreamId stream = await client.CreateStreamAsync(name, DataClass.Phi);
        await client.AppendAsync(stream, new NewEvent("check-up", subject: "patient/7"));
        return stream;
    }

    private static async Task Main(string[] arguments)
    {
        await using KimberliteClient client = await KimberliteClient.ConnectAsync(
            new KimberliteOptions("memory:clinic?allow_removal=true&signing_key_file=sign.key"));
        // This client lacks allow_removal, as admin tokens do by default.
        await using KimberliteClient service =
            await KimberliteClient.ConnectAsync(new KimberliteOptions("memory:clinic"));
        await RetainAsync(client, await SeedAsync(client, "invoices"));
        await ProveAsync(client, await SeedAsync(client, "visits"));
        await EraseWithoutPermissionAsync(service);
        await EraseAsync(client);
    }
}

using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>The options of administrative calls. The shared scenarios test what the calls
    /// do.</summary>
    public sealed class AdminTests
    {
        /// <summary>Null and negative values are rejected, a cancelled call changes nothing, and a
        /// short duration does not become 0.</summary>
        [Test]
        public async Task NoValueTurnsIntoAnOmittedOne()
        {
            await using var database = await Testing.TestDatabase.OpenAsync();
            KimberliteClient client = database.Client;
            foreach (Func<SetPolicyOptions> mistake in new Func<SetPolicyOptions>[]
            {
                () => null!,
                () => new SetPolicyOptions { Prefix = null! },
                () => new SetPolicyOptions { Stream = new StreamId(-1) },
                () => new SetPolicyOptions { KeepFor = TimeSpan.FromTicks(-1) },
            })
            {
                await Check.ThrowsAsync<InvalidArgumentException>(
                    async () => await client.SetPolicyAsync(mistake()));
            }
            var locked = new SetPolicyOptions { KeepFor = TimeSpan.FromDays(1), Locked = true };
            await Check.ThrowsAsync<TaskCanceledException>(
                () => client.SetPolicyAsync(locked, new CancellationToken(true)));
            locked.KeepFor = TimeSpan.FromTicks(1);
            await client.SetPolicyAsync(locked);
            await Check.ThrowsAsync<RetainedException>(
                () => client.SetPolicyAsync(new SetPolicyOptions { Replace = true }));
        }

        /// <summary>The overloads for names leave expressions without a type to
        /// <see cref="StreamId"/>. A null name, or a name in addition to an id, is
        /// rejected.</summary>
        [Test]
        public async Task NamesDoNotMakeIdsAmbiguous()
        {
            await using var database = await Testing.TestDatabase.OpenAsync();
            KimberliteClient client = database.Client;
            StreamId stream = await client.CreateStreamAsync("visits", DataClass.Phi);
            await client.TransactAsync(new[] { new StreamAppend(new(stream.Value), "a") });
            await client.TransactAsync(new[] { new StreamAppend("visits", "b") });
            Check.Equal(2L, (await client.VerifyAsync(new(stream.Value))).Count);
            Check.Equal(0L, new StreamOffset(default, 0).Stream.Value);
            foreach (Func<Task> mistake in new Func<Task>[]
            {
                () => client.VerifyClusterAsync(default),
                () => client.VerifyAsync((string)null!),
                () => client.PlaceHoldAsync("a", new() { StreamName = null! }),
                () => client.PlaceHoldAsync("a", new() { Stream = stream, StreamName = "visits" }),
            })
            {
                await Check.ThrowsAsync<InvalidArgumentException>(mistake);
            }
        }
    }
}

using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;
using static Kimberlite.Client.Tests.Scenarios.ScenarioValues;
using Result = System.Collections.Generic.Dictionary<string, object?>;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <content>Worker groups.</content>
    internal sealed partial class ScenarioOperations
    {
        private async Task<Result> ConsumeAsync(ScenarioArguments arguments)
        {
            KimberliteClient client = Client(arguments);
            (string name, long left) = (arguments.Text("name"), arguments.Number("wanted", 1));
            List<object?> failing = Optional(arguments, "fail_offsets");
            var (offsets, removed) = (new List<object?>(), new List<object?>());
            using var stop = new CancellationTokenSource();
            Task Count() => --left == 0 ? stop.CancelAsync() : Task.CompletedTask;
            async Task HandleAsync(Event one, CancellationToken token)
            {
                await Count();
                offsets.Add(Unsigned(one.Offset));
                Check.True(!failing.Remove(Unsigned(one.Offset)), "the scenario fails this call");
            }
            Task Forget(RemovalNotice notice, CancellationToken token)
            {
                foreach (EventRange range in notice.Ranges)
                {
                    for (long offset = range.FirstOffset; offset < range.EndOffset; offset++)
                    {
                        removed.Add(Unsigned(offset));
                    }
                }
                return Count();
            }
            var options = new ConsumeOptions
            {
                Filter = EventFilter.All.WithPrefix(arguments.Text("prefix", "")),
                Partitions = arguments.Number("partitions", 0),
                MaxAttempts = arguments.Number("max_attempts", 0),
                Backoff = TimeSpan.FromMilliseconds(arguments.Number("backoff_ms", 0)),
                MaxBackoff = TimeSpan.FromMilliseconds(arguments.Number("max_backoff_ms", 0)),
            };
            if (arguments.Take("removals") is true)
            {
                options.OnRemoval = Forget;
            }
            arguments.Done();
            await client.ConsumeAsync(name, HandleAsync, options, stop.Token);
            return new Result { ["offsets"] = offsets, ["removed_offsets"] = removed };
        }
    }
}

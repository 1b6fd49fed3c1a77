using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <content>The call <c>aggregate</c>, whose state is the sum of the events' amounts.</content>
    internal static partial class ScenarioDriver
    {
        private static async Task<object> AggregateAsync(KimberliteClient c, ScenarioArguments a)
        {
            var call = new AggregateCall(c, a);
            Executed<long> done = a.Has("other_stream") ? await call.ExecuteAllAsync()
                : a.Has("add") ? await call.ExecuteAsync()
                : new() { Snapshot = await call.LoadAsync() };
            Snapshot<long> s = done.Snapshot;
            object fields = Row(
                s.State, s.ResumeOffset, s.Position, s.EventCount, s.LastOffset, s.LastTimestampNs,
                s.GetVersion(), s.Whole ? 1L : 0L);
            return Row(fields, call.DecidedOn, done.CommitPosition, done.Repeated);
        }

        private abstract record Change;

        private sealed record Added(long Amount) : Change;

        private sealed record Closed(long Amount) : Change;

        private sealed record Ended(long Total);

        private sealed class AggregateCall
        {
            private readonly KimberliteClient client;
            private readonly ScenarioArguments a;
            private readonly Aggregate<long, Change> sum;
            private readonly Queue<ScenarioArguments> nested;
            private readonly CommandOptions options;

            internal AggregateCall(KimberliteClient client, ScenarioArguments a)
            {
                this.client = client;
                this.a = a;
                EventCodec<Change> codec = new EventCodec<Change>(JsonEventFormat.FromReflection())
                    .WithType<Added>("added")
                    .WithType<Closed>("closed")
                    .WithUpcaster<Ended>("ended", old => new Closed(old.Total));
                sum = new Aggregate<long, Change>(
                    codec, () => 0, Evolve, a.Flag("without_copy") ? null : total => total,
                    (int)a.Number("max_attempts"), a.Flag("skip_removed"));
                if (a.Flag("summaries"))
                {
                    sum.SummaryType = "closed";
                    sum.OldSummaryTypes = new[] { "ended" };
                }
                nested = new Queue<ScenarioArguments>(a.List("during_decide", one => one));
                options = new CommandOptions
                {
                    RequestId = a.OptionalText("request_id"),
                    Fingerprint = a.OptionalText("fingerprint") is string fingerprint
                        ? System.Text.Encoding.UTF8.GetBytes(fingerprint)
                        : null,
                    Metadata = a.OptionalText("command_metadata"),
                };
            }

            internal List<long> DecidedOn { get; } = new();

            internal Task<Snapshot<long>> LoadAsync()
            {
                if (a.Has("as_of_time_ns"))
                {
                    var time = DateTimeOffset.UnixEpoch.AddTicks(a.Number("as_of_time_ns") / 100);
                    return sum.LoadAsOfTimeAsync(client, Id(""), time);
                }
                return a.Has("as_of")
                    ? sum.LoadAsOfAsync(client, Id(""), a.Number("as_of"))
                    : sum.LoadAsync(client, Id(""), Saved(""));
            }

            internal Task<Executed<long>> ExecuteAsync()
            {
                options.ExpectedVersion = a.Has("if_version") ? a.Number("if_version") : null;
                return sum.ExecuteWithAsync(
                    client, Id(""), total => Decide(Seen(total)), options, Saved(""));
            }

            internal async Task<Executed<long>> ExecuteAllAsync()
            {
                AggregatePart other = Part("other_");
                AggregatePart own = Part("");
                void DecideBoth()
                {
                    _ = TotalOf(other);
                    long total = TotalOf(own);
                    EmitAll(own, Decide(total));
                    if (!IsBelow(total, "skip_below"))
                    {
                        EmitAll(other, Amounts("other_add"));
                    }
                    if (a.Flag("stray"))
                    {
                        sum.Part(Id("")).Emit(new Added(1));
                    }
                }
                AggregatePart[] parts = { other, own };
                var all = await AggregatePart.ExecuteAllAsync(client, parts, DecideBoth, options);
                return new()
                {
                    Snapshot = (own as AggregatePart<long, Change>)?.GetSnapshot() ?? new(),
                    CommitPosition = all.CommitPosition,
                    Repeated = all.Repeated,
                };
            }

            private static long Evolve(long total, Change change) => change switch
            {
                Added { Amount: 13 } => throw new InvalidArgumentException("rejected"),
                Added added => total + added.Amount,
                _ => ((Closed)change).Amount,
            };

            private static void EmitAll(AggregatePart part, IEnumerable<Change> events)
            {
                (part as AggregatePart<long, Change>)?.EmitAll(events);
                (part as AppendOnlyPart<Change>)?.EmitAll(events);
            }

            private AggregateId Id(string prefix) => a.Has(prefix + "subject")
                ? AggregateId.OfSubject(a.Stream(prefix + "stream"), a.Text(prefix + "subject"))
                : AggregateId.OfStream(a.Stream(prefix + "stream"));

            private Snapshot<long>? Saved(string prefix)
            {
                if (!a.Has(prefix + "snapshot"))
                {
                    return null;
                }
                List<long> n = a.Numbers(prefix + "snapshot");
                return new()
                {
                    State = n[0], Stream = Id(prefix).Stream, Subject = Id(prefix).Subject,
                    ResumeOffset = n[1], Position = n[2], EventCount = n[3], LastOffset = n[4],
                    LastTimestampNs = n[5], HistoryVersion = n[6], Whole = n[7] != 0,
                };
            }

            private AggregatePart Part(string prefix)
            {
                if (a.Flag(prefix + "append_only"))
                {
                    return sum.AppendOnly(Id(prefix));
                }
                AggregatePart<long, Change> part = sum.Part(Id(prefix), Saved(prefix));
                string key = prefix + "if_version";
                return a.Has(key) ? part.ExpectedVersion(a.Number(key)) : part;
            }

            private long TotalOf(AggregatePart part) =>
                part is AggregatePart<long, Change> loaded ? Seen(loaded.State) : 0;

            private long Seen(long total)
            {
                DecidedOn.Add(total);
                return total;
            }

            private bool IsBelow(long total, string key) => a.Has(key) && total < a.Number(key);

            private IEnumerable<Change> Amounts(string key) =>
                (a.Has(key) ? a.Numbers(key) : new()).Select(amount => new Added(amount));

            /// <summary>Returns the events of the step's own part.</summary>
            private IEnumerable<Change> Decide(long total)
            {
                if (nested.TryDequeue(out ScenarioArguments? next))
                {
                    CallAsync(next.Text("op"), next["args"]).GetAwaiter().GetResult();
                }
                if (IsBelow(total, "reject_below"))
                {
                    throw new InvalidArgumentException("insufficient");
                }
                if (IsBelow(total, "skip_below"))
                {
                    return Array.Empty<Change>();
                }
                return a.Flag("close") ? Amounts("add").Prepend(new Closed(total)) : Amounts("add");
            }
        }
    }
}

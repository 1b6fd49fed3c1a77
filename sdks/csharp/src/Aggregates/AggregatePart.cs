using System;
using System.Collections.Generic;
using System.Linq;
using System.Runtime.CompilerServices;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>An <see cref="AggregatePart{TState, TEvent}"/> of any types.</summary>
    public abstract class AggregatePart
    {
        private KimberliteClient? client;

        private protected AggregatePart(
            AggregateId id, KmbAggregate progress, AppendOptions options) =>
            (Id, Progress, Options) = (id, progress, options);

        private protected AggregateId Id { get; }

        private protected AppendOptions Options { get; }

        private protected KmbAggregate Progress { get; set; }

        private protected NewEvent[] Events { get; set; } = Array.Empty<NewEvent>();

        private protected string? Metadata { get; private set; }

        private protected bool IsComplete { get; private set; }

        /// <summary>Runs one command on several aggregates. It loads the parts at one position, and
        /// decides. The events commit in one transaction unless any part has changed. Conflicts are
        /// as in <see cref="Aggregate{TState, TEvent}.ExecuteAsync"/>.</summary>
        /// <param name="client">The client.</param>
        /// <param name="parts">The aggregates.</param>
        /// <param name="decide">Reads each part's <c>State</c>, and calls its <c>Emit</c>. It must
        /// have no other effects, and must not be asynchronous.</param>
        /// <param name="options">The request id and metadata; null for none.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The commit position. Each part has its own snapshot.</returns>
        public static async Task<ExecutedAll> ExecuteAllAsync(
            KimberliteClient client,
            IEnumerable<AggregatePart> parts,
            Action decide,
            CommandOptions? options = null,
            CancellationToken cancellationToken = default)
        {
            List<AggregatePart>? all = parts?.ToList();
            if (client == null || decide == null || all == null || all.Exists(one => one == null))
            {
                throw new InvalidArgumentException("client, decide or a part is null");
            }
            // An async lambda converts to an Action, and would emit after the command has ended.
            if (decide.Method.IsDefined(typeof(AsyncStateMachineAttribute), false))
            {
                throw new InvalidArgumentException("decide must not be asynchronous");
            }
            if (options?.ExpectedVersion != null)
            {
                throw new InvalidArgumentException("ExpectedVersion is only for one aggregate");
            }
            all.ForEach(part => part.Start(client, options));
            AggregatePart outcome =
                await RunAsync(client, all, decide, cancellationToken).ConfigureAwait(false);
            all.ForEach(part => part.IsComplete = true);
            return new ExecutedAll
            {
                CommitPosition = (long)outcome.Progress.CommitPosition,
                Repeated = outcome.Has(Abi.AggregateRepeated),
            };
        }

        internal bool Has(uint flag) => (Progress.Flags & flag) != 0;

        internal void Start(KimberliteClient given, CommandOptions? command)
        {
            if (client != null)
            {
                throw new InvalidArgumentException("the part has been used; call Part again");
            }
            if (command?.RequestId?.Length == 0)
            {
                // The library would take it for none, and store a repeat again.
                throw new InvalidArgumentException("RequestId is empty");
            }
            client = given ?? throw new InvalidArgumentException("client is null");
            Options.RequestId = command?.RequestId;
            Options.ExpectedOffset = command?.ExpectedVersion;
            Metadata = command?.Metadata;
        }

        /// <summary>Reads until the state is ready for a decision, as of a position unless that is
        /// 0.</summary>
        internal async Task LoadAsync(long position, CancellationToken cancellationToken)
        {
            Options.ReadPosition = position;
            do
            {
                Page? page;
                (page, Progress) = await client!
                    .AggregateStep(Id, Progress, Events, Options, cancellationToken)
                    .ConfigureAwait(false);
                ApplyPage(page!);
            }
            while (!Has(Abi.AggregateDecide));
        }

        /// <summary>Appends the events of this part alone, and returns whether they have
        /// committed.</summary>
        internal async Task<bool> AppendAsync(CancellationToken cancellationToken)
        {
            (_, Progress) = await client!
                .AggregateStep(Id, Progress, Events, Options, cancellationToken)
                .ConfigureAwait(false);
            Settle();
            return Has(Abi.AggregateCommitted);
        }

        /// <summary>Applies the emitted events, and returns whether there are any.</summary>
        internal abstract bool ApplyDecision();

        private protected abstract void ApplyPage(Page page);

        /// <summary>Follows a write, which has updated the progress.</summary>
        private protected abstract void Settle();

        /// <summary>Returns a part that knows the command's outcome.</summary>
        private static async Task<AggregatePart> RunAsync(
            KimberliteClient client,
            List<AggregatePart> parts,
            Action decide,
            CancellationToken cancellationToken)
        {
            while (true)
            {
                void Encode(Invocation call)
                {
                    call.Add("", parts.Count);
                    parts.ForEach(part => part.AddTo(call));
                }
                RecordReader result =
                    await client.TransactParts(Encode, cancellationToken).ConfigureAwait(false);
                _ = result.Data();
                long position = result.Number();
                parts.ForEach(part => part.TakeProgress(result));
                if (parts[0].Has(Abi.AggregateCommitted))
                {
                    return parts[0];
                }
                foreach (AggregatePart part in parts)
                {
                    await part.LoadAsync(position, cancellationToken).ConfigureAwait(false);
                }
                if (parts.Find(part => part.Has(Abi.AggregateRepeated)) is { } repeated)
                {
                    return repeated;
                }
                decide();
                if (!parts.ConvertAll(part => part.ApplyDecision()).Contains(true))
                {
                    return parts[0];
                }
            }
        }

        /// <summary>Encodes the part as aggregate/records.rs in the client crate says.</summary>
        private void AddTo(Invocation call)
        {
            KmbAggregate n = Progress;
            ulong[] numbers =
            {
                n.Flags, n.MaxAttempts, n.Conflicts, n.ResumeOffset, n.Position, n.EventCount,
                n.LastOffset, n.LastTimestampNs, n.CommitPosition,
            };
            Array.ForEach(numbers, number => call.Add("", (long)number));
            call.Add("", Id.StreamName != null);
            if (Id.StreamName != null)
            {
                call.Add("stream", Id.StreamName);
            }
            else
            {
                call.Add("", Id.Stream);
            }
            call.Add("", (long?)Options.CreateStream + 1 ?? 0);
            call.Add("", Id.Subject != null);
            call.Add("subject", Id.Subject ?? "");
            call.Add("requestId", Options.RequestId ?? "");
            call.Add("", Events.Length);
            foreach (NewEvent one in Events)
            {
                call.Add("type", one.Type ?? "");
                call.Add("metadata", one.Metadata ?? "");
                call.PutBytes("", one.Data.Span);
            }
        }

        private void TakeProgress(RecordReader result)
        {
            ulong Next() => (ulong)result.Number();
            Progress = new KmbAggregate
            {
                Flags = (uint)Next(),
                MaxAttempts = Next(),
                Conflicts = Next(),
                ResumeOffset = Next(),
                Position = Next(),
                EventCount = Next(),
                LastOffset = Next(),
                LastTimestampNs = Next(),
                CommitPosition = Next(),
            };
            Settle();
        }
    }
}

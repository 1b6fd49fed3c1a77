using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The loop over the library's step, which runs every load and command of an
    /// aggregate.</summary>
    internal sealed class Command
    {
        private readonly KimberliteClient client;
        private readonly AggregatePart[] parts;
        private readonly string? metadata;

        // All strings except the traceparent, in the order of kmb_command_step.
        private readonly List<byte> text = new();
        private KmbCommand numbers;

        internal Command(KimberliteClient client, AggregatePart[] parts, CommandOptions? options)
        {
            this.client = client ?? throw new InvalidArgumentException("client is null");
            this.parts = parts;
            metadata = options?.Metadata;
            if (options?.RequestId is string requestId)
            {
                numbers.Flags |= Abi.CommandHasRequestId;
                numbers.RequestIdLen = AddText(requestId, "RequestId");
            }
            if (options?.Fingerprint is byte[] fingerprint)
            {
                numbers.Flags |= Abi.CommandHasFingerprint;
                numbers.FingerprintLen = (ulong)fingerprint.Length;
                text.AddRange(fingerprint);
            }
            Array.ForEach(parts, part => part.Start(this));
        }

        /// <summary>Adds a string to the text, and returns its length in bytes.</summary>
        internal ulong AddText(string? value, string name)
        {
            byte[] utf8 = Text.Utf8(value ?? "", name);
            text.AddRange(utf8);
            return (ulong)utf8.Length;
        }

        /// <summary>Only loads the parts. <paramref name="asOfFlag"/> is 0 for the
        /// present.</summary>
        internal Task LoadAsync(uint asOfFlag, ulong asOf, CancellationToken cancellationToken)
        {
            numbers.Flags |= Abi.CommandLoadOnly | asOfFlag;
            numbers.AsOf = asOf;
            return RunAsync(() => { }, cancellationToken);
        }

        internal async Task<ExecutedAll> RunAsync(
            Action decide, CancellationToken cancellationToken)
        {
            while (!Has(Abi.CommandDone))
            {
                NewEvent[] events;
                try
                {
                    events = Has(Abi.CommandDecide) ? Decide(decide) : Array.Empty<NewEvent>();
                }
                catch (Exception e) when (e is not OperationCanceledException)
                {
                    // The failure stands only if the library confirms that its states were current.
                    await StepAsync(Array.Empty<NewEvent>(), cancellationToken)
                        .ConfigureAwait(false);
                    if (Has(Abi.CommandDeclined))
                    {
                        throw;
                    }
                    continue;
                }
                await StepAsync(events, cancellationToken).ConfigureAwait(false);
            }
            SetStage(PartStage.Complete);
            return new ExecutedAll
            {
                CommitPosition = (long)numbers.CommitPosition,
                Repeated = Has(Abi.CommandRepeated),
            };
        }

        /// <summary>Returns the events of all parts, in their order.</summary>
        private NewEvent[] Decide(Action decide)
        {
            SetStage(PartStage.Deciding);
            try
            {
                decide();
            }
            finally
            {
                SetStage(PartStage.Running);
            }
            var all = new List<NewEvent>();
            var counts = new int[parts.Length];
            for (int index = 0; index < parts.Length; index++)
            {
                List<NewEvent> events = parts[index].ApplyDecision();
                events.ForEach(one => all.Add(metadata == null ? one : one.WithMetadata(metadata)));
                counts[index] = events.Count;
            }
            for (int index = 0; index < parts.Length; index++)
            {
                parts[index].Numbers.NewEvents = (ulong)counts[index];
            }
            return all.ToArray();
        }

        private async Task StepAsync(NewEvent[] events, CancellationToken cancellationToken)
        {
            if (events.Length == 0 && Has(Abi.CommandDecide) && Has(Abi.CommandCurrent))
            {
                numbers.Flags |= Abi.CommandDone | Abi.CommandDeclined;
                return;
            }
            KmbCommandPart[] partNumbers = Array.ConvertAll(parts, part => part.Numbers);
            Page? page;
            (page, numbers) = await client
                .CommandStep(numbers, partNumbers, text.ToArray(), events, cancellationToken)
                .ConfigureAwait(false);
            int first = 0;
            for (int index = 0; index < parts.Length; index++)
            {
                parts[index].Numbers = partNumbers[index];
                parts[index].ApplyStep(page, first, Has(Abi.CommandCommitted));
                first += (int)partNumbers[index].PageEvents;
            }
        }

        private void SetStage(PartStage stage) => Array.ForEach(parts, part => part.Stage = stage);

        private bool Has(uint flag) => (numbers.Flags & flag) != 0;
    }
}

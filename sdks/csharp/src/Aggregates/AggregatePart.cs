using System;
using System.Collections.Generic;
using System.Linq;
using System.Runtime.CompilerServices;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>How far a part is in its command.</summary>
    internal enum PartStage
    {
        Unused,
        Running,
        Deciding,
        Complete,
    }

    /// <summary>The settings of an aggregate that the library applies. Each summary type is
    /// followed by a NUL character.</summary>
    internal sealed record PartSettings(
        string SummaryTypes, DataClass? CreateStream, int MaxAttempts, bool SkipRemoved);

    /// <summary>An <see cref="AggregatePart{TState, TEvent}"/> or
    /// <see cref="AppendOnlyPart{TEvent}"/> of any types.</summary>
    public abstract class AggregatePart
    {
        private readonly PartSettings settings;
        private KmbCommandPart numbers;

        private protected AggregatePart(AggregateId id, PartSettings settings)
        {
            Id = id;
            this.settings = settings;
        }

        internal ref KmbCommandPart Numbers => ref numbers;

        internal PartStage Stage { get; set; }

        private protected AggregateId Id { get; }

        /// <summary>Runs one command on several aggregates. It loads the parts at one position, and
        /// decides. The events commit in one transaction unless a loaded part has changed.
        /// Conflicts are as in <see cref="Aggregate{TState, TEvent}.ExecuteAsync"/>.</summary>
        /// <param name="client">The client.</param>
        /// <param name="parts">The aggregates.</param>
        /// <param name="decide">Reads each part's <c>State</c>, and calls its <c>Emit</c>. It must
        /// have no other effects, and must not be asynchronous.</param>
        /// <param name="options">The request id, fingerprint and metadata, or null.</param>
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
                throw new InvalidArgumentException(
                    "ExpectedVersion is only for one aggregate; set it on each part");
            }
            return await new Command(client, all.ToArray(), options)
                .RunAsync(decide, cancellationToken).ConfigureAwait(false);
        }

        /// <summary>Joins a command, and adds the part's strings to its text.</summary>
        internal void Start(Command command)
        {
            if (Stage != PartStage.Unused)
            {
                throw new InvalidArgumentException("the part has been used; call Part again");
            }
            Stage = PartStage.Running;
            numbers.Size = KmbCommandPart.LayoutBytes;
            numbers.StreamId = (ulong)Id.Stream.Value;
            numbers.StreamNameLen = command.AddText(Id.StreamName, "stream");
            numbers.SubjectLen = command.AddText(Id.Subject, "subject");
            numbers.SummaryTypesLen = command.AddText(settings.SummaryTypes, "SummaryType");
            numbers.MaxAttempts = (ulong)settings.MaxAttempts;
            if (settings.SkipRemoved)
            {
                numbers.Flags |= Abi.PartSkipRemoved;
            }
            if (settings.CreateStream is DataClass dataClass)
            {
                numbers.Flags |= Abi.PartCreateStream;
                numbers.CreateStream = (ulong)dataClass;
            }
        }

        /// <summary>Applies the part's share of a step's page, which begins at the index
        /// <paramref name="first"/>. A step that appends has no page.</summary>
        internal abstract void ApplyStep(Page? page, int first, bool isCommitted);

        /// <summary>Applies the emitted events to the state, and returns them for the
        /// append.</summary>
        internal abstract List<NewEvent> ApplyDecision();

        private protected bool Has(uint flag) => (numbers.Flags & flag) != 0;

        private protected void CheckDeciding()
        {
            if (Stage != PartStage.Deciding)
            {
                throw new InvalidArgumentException(
                    "Emit was called on a part that is not in the command's list, or outside its "
                    + "decision");
            }
        }
    }
}

using System;
using System.Collections.Generic;
using System.Linq;

namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="KimberliteClient.AppendWithAsync"/> and
    /// <see cref="KimberliteClient.TransactWithAsync"/>.</summary>
    public sealed partial class AppendOptions
    {
        internal static readonly AppendOptions Default = new AppendOptions();

        internal unsafe delegate uint Borrower(KmbAppendOptions* options);

        /// <summary>Appends only if this is the stream's next offset. In a transaction, set it on
        /// each <see cref="StreamAppend"/> instead.</summary>
        public long? ExpectedOffset { get; set; }

        /// <summary>Makes the write safe to retry. A retry with the same key and events returns the
        /// result of the first attempt if that committed, and otherwise appends them. Use the
        /// <see cref="KimberliteException.AppendKey"/> of a failed call, or number the appends of a
        /// producer from <see cref="KimberliteClient.OpenProducerAsync"/>.</summary>
        public AppendKey? Key { get; set; }

        /// <summary>Conditions that must all hold. Otherwise the write throws
        /// <see cref="OffsetMismatchException"/>.</summary>
        public IReadOnlyList<SubjectCondition>? Conditions { get; set; }

        /// <summary>Returns a copy with this trace context, unless one is set.</summary>
        internal AppendOptions Traced(string traceparent)
        {
            var copy = (AppendOptions)MemberwiseClone();
            copy.Traceparent = string.IsNullOrEmpty(Traceparent) ? traceparent : Traceparent;
            return copy;
        }

        /// <summary>Calls a function of the library with options that are valid until it
        /// returns. <paramref name="partNames"/> has a name or null for each part of a
        /// transaction.</summary>
        internal unsafe uint Lend(
            uint attributes, Borrower borrower, IReadOnlyList<string?>? partNames = null)
        {
            SubjectCondition[]? conditions = Conditions?.ToArray();
            ulong expected = Times.Count(ExpectedOffset ?? 0, "expectedOffset");
            if (Key?.ProducerId == 0)
            {
                throw new InvalidArgumentException("key.ProducerId is 0; it must be at least 1");
            }
            var options = new KmbAppendOptions
            {
                Size = (uint)sizeof(KmbAppendOptions),
                Flags = (ExpectedOffset.HasValue ? Abi.AppendExpectOffset : 0)
                    | (Key.HasValue ? Abi.AppendWithKey : 0)
                    | Abi.AppendReportRepeat,
                ExpectedOffset = expected,
                KeyProducerId = (ulong)(Key?.ProducerId ?? 0),
                KeySequence = (ulong)(Key?.Sequence ?? 0),
                Attributes = attributes,
            };
            Pack(ref options);
            if (conditions == null && partNames == null)
            {
                return LendStrings(options, borrower);
            }
            conditions ??= Array.Empty<SubjectCondition>();
            return Named(partNames, conditions).Lend(options, conditions, borrower);
        }

        /// <summary>Returns a copy with the names of the streams, if any has one.</summary>
        private AppendOptions Named(IReadOnlyList<string?>? parts, SubjectCondition[] conditions)
        {
            var names = (parts ?? Array.Empty<string?>())
                .Concat(conditions.Select(one => one.StreamName));
            if (names.All(name => name == null))
            {
                return this;
            }
            var copy = (AppendOptions)MemberwiseClone();
            copy.StreamNames = string.Concat(names.Select(n => n == null ? "\n" : $"={n}\n"));
            return copy;
        }

        private unsafe uint Lend(
            KmbAppendOptions options, SubjectCondition[] conditions, Borrower borrower)
        {
            using Packed subjects =
                Packed.Of(Array.ConvertAll(conditions, one => one.Subject), "condition subjects");
            fixed (byte* text = subjects.Data.Span)
            fixed (KmbSubjectCondition* all = new KmbSubjectCondition[conditions.Length])
            {
                byte* subject = text;
                for (int i = 0; i < conditions.Length; subject += subjects.Lengths[i++])
                {
                    all[i].StreamId = (ulong)(conditions[i].Stream?.Value ?? 0);
                    all[i].SinceOffset = Times.Count(conditions[i].SinceOffset, "sinceOffset");
                    all[i].Subject = subject;
                    all[i].SubjectLen = (UIntPtr)subjects.Lengths[i];
                }
                options.Conditions = all;
                options.ConditionCount = (UIntPtr)conditions.Length;
                return LendStrings(options, borrower);
            }
        }
    }

    /// <summary>Requires that a stream has no event for a subject at or after an offset.</summary>
    public readonly struct SubjectCondition
    {
        /// <summary>Creates a condition for <see cref="AppendOptions.Conditions"/>.</summary>
        /// <param name="subject">See <see cref="Subject"/>.</param>
        /// <param name="sinceOffset">See <see cref="SinceOffset"/>.</param>
        /// <param name="stream">See <see cref="Stream"/>.</param>
        public SubjectCondition(string subject, long sinceOffset, StreamId? stream = null)
        {
            Subject = subject;
            SinceOffset = sinceOffset;
            Stream = stream;
            StreamName = null;
        }

        /// <summary>The subject to check.</summary>
        public string Subject { get; init; }

        /// <summary>The <see cref="Page.ResumeOffset"/> of the forward read that the write is based
        /// on, or the <see cref="Page.StreamEndOffset"/> of a backwards read from the end. With 0,
        /// the subject must be new.</summary>
        public long SinceOffset { get; init; }

        /// <summary>The stream to check. It defaults to an append's stream; transactions require
        /// it.</summary>
        public StreamId? Stream { get; init; }

        /// <summary>Selects the stream by its name instead of its id.</summary>
        public string? StreamName { get; init; }
    }
}

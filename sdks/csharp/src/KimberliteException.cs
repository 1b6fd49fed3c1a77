using System;

namespace Kimberlite.Client
{
    /// <summary>An error that Kimberlite reports.</summary>
    /// <remarks>Each kind of error has its own subclass, such as
    /// <see cref="StreamNotFoundException"/>. The <see cref="Detail"/> names the field or limit
    /// that was wrong and says what to do; it never contains a token, event data or a parameter's
    /// value. <see cref="Exception.HelpLink"/> leads to its causes and remedies.</remarks>
    public abstract class KimberliteException : Exception
    {
        private readonly Failure failure;

        internal KimberliteException(Failure failure, string errorName, string meaning)
            : base($"{errorName} ({failure.Code}): {meaning} {failure.Detail}".TrimEnd())
        {
            this.failure = failure;
            ErrorName = errorName;
            base.HelpLink = $"{Abi.ErrorPages}{errorName}.html";
        }

        /// <summary>The error's number, the same in every language.</summary>
        public int Code => (int)failure.Code;

        /// <summary>The error's name, such as <c>STREAM_NOT_FOUND</c>, the same in every
        /// language.</summary>
        public string ErrorName { get; }

        /// <summary>Which field or limit was wrong, and how; may be empty.</summary>
        public string Detail => failure.Detail;

        /// <summary>Whether a new call may succeed later, without the risk of doing anything
        /// twice.</summary>
        public bool Retryable => (failure.Flags & Abi.DetailRetryable) != 0;

        /// <summary>How long to wait before trying again, if the error is retryable; zero if there
        /// is no recommendation.</summary>
        public TimeSpan RetryAfter => TimeSpan.FromMilliseconds(failure.RetryAfterMs);

        /// <summary>The cause, where the error has several. Use it instead of matching the
        /// detail.</summary>
        public ErrorReason Reason => failure.Reason;

        /// <summary>Depending on the error, the actual next offset, the byte offset in the
        /// statement, or the limit; otherwise 0.</summary>
        public long Value => (long)failure.Value;

        /// <summary>The stream of an <see cref="OffsetMismatchException"/> or
        /// <see cref="EventIdConflictException"/>, and of an <see cref="EventDecodeException"/> if
        /// it is known; otherwise null.</summary>
        public StreamId? StreamId =>
            failure.StreamId == 0 ? null : new StreamId((long)failure.StreamId);

        /// <summary>Set if a write was sent and its outcome is unknown. Retry the same write with
        /// this as <see cref="AppendOptions.Key"/>.</summary>
        public AppendKey? AppendKey =>
            (failure.Flags & Abi.DetailOutcomeUnknown) != 0 ? failure.Key : (AppendKey?)null;
    }
}

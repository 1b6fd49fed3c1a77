using System;

namespace Kimberlite.Client
{
    /// <summary>What the library reported about a failed call; <see cref="KimberliteException"/>
    /// explains each part.</summary>
    internal sealed class Failure
    {
        internal uint Code { get; private set; }

        internal uint Flags { get; private set; }

        internal uint RetryAfterMs { get; private set; }

        internal ulong Value { get; private set; }

        internal AppendKey Key { get; private set; }

        internal ulong StreamId { get; private set; }

        internal ErrorReason Reason { get; private set; }

        internal string Detail { get; private set; } = "";

        internal static Failure Of(
            uint code, bool retryable, string detail, long stream = 0, ErrorReason reason = 0) =>
            new Failure
            {
                Code = code,
                Flags = retryable ? Abi.DetailRetryable : 0,
                Detail = detail,
                StreamId = (ulong)stream,
                Reason = reason,
            };

        /// <summary>Returns the exception for an error detail of the library, and frees the
        /// detail.</summary>
        internal static unsafe KimberliteException Take(KmbDetail* detail)
        {
            if (detail == null)
            {
                return new InternalException("the library failed without an error detail");
            }
            try
            {
                return Failures.Exception(new Failure
                {
                    Code = detail->Code,
                    Flags = detail->Flags,
                    RetryAfterMs = detail->RetryAfterMs,
                    Value = detail->Value,
                    StreamId = Native.kmb_detail_stream_id(detail),
                    Reason = (ErrorReason)Native.kmb_detail_reason(detail),
                    Key = new AppendKey((long)detail->KeyProducerId, (long)detail->KeySequence),
                    Detail = Text.Of(detail->Message, detail->MessageLen),
                });
            }
            finally
            {
                Native.kmb_detail_free(detail);
            }
        }

        /// <summary>Throws the error of a function of the library, unless it succeeded.</summary>
        internal static unsafe void Check(uint error, KmbDetail* detail)
        {
            if (error != 0)
            {
                throw Take(detail);
            }
        }
    }
}

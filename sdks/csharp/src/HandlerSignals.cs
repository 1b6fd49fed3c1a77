using System;

namespace Kimberlite.Client
{
    /// <summary>Thrown by a worker's handler, or by <see cref="ConsumeOptions.OnError"/>, to report
    /// an outage. The event is retried, and the failure does not count toward
    /// <see cref="ConsumeOptions.MaxAttempts"/>.</summary>
    public sealed class RetryLaterException : Exception
    {
        /// <summary>Creates the signal.</summary>
        /// <param name="cause">The failure, whose type the group stores; null for none.</param>
        public RetryLaterException(Exception? cause = null)
            : base("Something that the handler needs is unavailable.", cause)
        {
        }

        /// <summary>Creates the signal with a message, which the group does not store.</summary>
        /// <param name="message">The message.</param>
        /// <param name="cause">The failure, whose type the group stores; null for none.</param>
        public RetryLaterException(string message, Exception? cause = null)
            : base(message, cause)
        {
        }
    }

    /// <summary>Thrown by a worker's handler, or by <see cref="ConsumeOptions.OnError"/>, to park
    /// the event at once because no retry can succeed. A removal notice is never parked.</summary>
    public sealed class ParkEventException : Exception
    {
        /// <summary>Creates the signal.</summary>
        /// <param name="cause">The failure, whose type the group stores; null for none.</param>
        public ParkEventException(Exception? cause = null)
            : base("The event cannot be handled.", cause)
        {
        }

        /// <summary>Creates the signal with a message, which the group does not store.</summary>
        /// <param name="message">The message.</param>
        /// <param name="cause">The failure, whose type the group stores; null for none.</param>
        public ParkEventException(string message, Exception? cause = null)
            : base(message, cause)
        {
        }
    }
}

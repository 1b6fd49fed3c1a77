using System;

namespace Kimberlite.Client
{
    /// <summary>Converts between objects and event data, for an <see cref="EventCodec{TEvent}"/>.
    /// On .NET 8 and newer, use <c>JsonEventFormat</c>. Implement it for other
    /// serializers.</summary>
    public interface IEventFormat
    {
        /// <summary>Serializes a value.</summary>
        /// <param name="value">The value.</param>
        /// <returns>The event's data.</returns>
        byte[] Write(object value);

        /// <summary>Deserializes a value. It must throw if a required field is missing.</summary>
        /// <param name="data">The event's data.</param>
        /// <param name="type">The value's class.</param>
        /// <returns>An instance of that class.</returns>
        object Read(ReadOnlyMemory<byte> data, Type type);
    }

    /// <summary>A failure whose message names only declarations, and can be logged.</summary>
    internal sealed class MismatchException : FormatException
    {
        internal MismatchException(string message)
            : base(message)
        {
        }

        internal static string Describe(Exception failure) =>
            failure is MismatchException
                ? failure.Message
                : $"invalid value ({failure.GetType().Name})";
    }
}

using System;

namespace Kimberlite.Client
{
    /// <summary>Converts between objects and event data, for an <see cref="EventCodec{TEvent}"/>.
    /// On .NET 8 and newer, use <c>JsonEventFormat</c>. Implement it for other
    /// serializers.</summary>
    /// <remarks>The codec reads back what it writes, and compares all fields, including private
    /// ones. It skips members with <c>NonSerialized</c> or an attribute whose name contains
    /// <c>Ignore</c>, such as <c>JsonIgnore</c>.</remarks>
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
        private string path = "";

        internal MismatchException(string problem)
            : base(problem)
        {
        }

        public override string Message =>
            path.Length == 0 ? base.Message : $"{path.TrimStart('.')}: {base.Message}";

        internal static bool IsAboutValue(Exception failure) => failure is not OutOfMemoryException;

        /// <summary>Adds a member's name or an <see cref="Item"/> to the front of the
        /// path.</summary>
        internal static MismatchException At(string step, Exception failure)
        {
            MismatchException located = failure as MismatchException ?? new(Describe(failure));
            located.path = (step.StartsWith('[') ? step : $".{step}") + located.path;
            return located;
        }

        /// <summary>Names an item without its key, which is event data.</summary>
        internal static string Item(bool keyed, int index) => keyed ? "[*]" : $"[{index}]";

        internal static void Require(bool condition, string problem)
        {
            if (!condition)
            {
                throw new MismatchException(problem);
            }
        }

        internal static string Describe(Exception failure) => failure switch
        {
            MismatchException => failure.Message,
            NotSupportedException => "the serializer does not support the type; check its "
                + "constructor, derived types and JsonSerializerContext (NotSupportedException)",
            _ => $"invalid value ({failure.GetType().Name})",
        };
    }
}

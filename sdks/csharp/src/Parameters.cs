using System;
using System.Collections;
using System.Collections.Generic;
using System.Globalization;
using System.Linq;
using System.Runtime.InteropServices;
using System.Xml;

namespace Kimberlite.Client
{
    /// <summary>The parameters of a statement, in the library's memory layout. The library copies
    /// them.</summary>
    internal sealed unsafe class Parameters : IDisposable
    {
        private readonly KmbQueryParam[] all;
        private readonly List<GCHandle> pinned = new List<GCHandle>();

        internal Parameters(IReadOnlyList<object?>? values)
        {
            int count = values?.Count ?? 0;
            var entries = new List<KmbQueryParam>(count);
            try
            {
                for (int i = 0; i < count; i++)
                {
                    (object key, object? value) = (i, values![i]);
                    KmbQueryParam entry = default;
                    if (value is KeyValuePair<string, object?> named)
                    {
                        (key, value) = (named.Key, named.Value);
                        entries.Add(Note(Abi.ParamName, named.Key, "a parameter's name"));
                    }
                    string[] labels = Array.Empty<string>();
                    if (value is Enum choice)
                    {
                        (value, labels) =
                            EnumNames.Of(choice.GetType()).Bind(choice, $"parameters[{key}]");
                    }
                    Set(ref entry, value, key);
                    entries.Add(entry);
                    foreach (string label in labels)
                    {
                        entries.Add(Note(Abi.ParamLabel, label, $"parameters[{key}]"));
                    }
                }
                all = entries.ToArray();
            }
            catch
            {
                Dispose();
                throw;
            }
        }

        internal KmbQueryParam[] All => all;

        /// <summary>An entry that holds a string.</summary>
        private KmbQueryParam Note(uint type, string text, string what)
        {
            KmbQueryParam entry = default;
            entry.Type = type;
            entry.Value.Bytes = Pin(Text.Utf8(text, what));
            return entry;
        }

        private void Set(ref KmbQueryParam param, object? value, object key)
        {
            switch (value)
            {
                case null:
                    param.Type = Abi.ParamNull;
                    break;
                case long _:
                case int _:
                case short _:
                case byte _:
                case sbyte _:
                case ushort _:
                case uint _:
                case ulong big when big <= long.MaxValue:
                    param.Type = Abi.ParamInt64;
                    param.Value.I64 = Convert.ToInt64(value);
                    break;
                case double real:
                    param.Type = Abi.ParamFloat64;
                    param.Value.F64 = real;
                    break;
                case bool truth:
                    param.Type = Abi.ParamBool;
                    param.Value.Boolean = truth ? (byte)1 : (byte)0;
                    break;
                case string text:
                    param.Type = Abi.ParamText;
                    param.Value.Bytes = Pin(Text.Utf8(text, $"parameters[{key}]"));
                    break;
                case TimeSpan duration:
                    param = Note(Abi.ParamDuration, XmlConvert.ToString(duration), "a duration");
                    break;
#if NET8_0_OR_GREATER
                case TimeOnly time:
                    param = Note(Abi.ParamTimeOfDay, time.ToTimeSpan().ToString("c"), "a time");
                    break;
#endif
                case byte[] bytes:
                    param.Type = Abi.ParamBytes;
                    param.Value.Bytes = Pin(bytes);
                    break;
                default:
                    Set(ref param, Plain(value, key), key);
                    break;
            }
        }

        /// <summary>Converts a value of any other type to one that SQL has.</summary>
        private static object? Plain(object value, object key)
        {
            switch (value)
            {
                case DBNull _:
                    return null;
                case StreamId stream:
                    return stream.Value;
                case DateTimeOffset time:
                    return Times.Iso(time);
                case DateTime time when time.Kind != DateTimeKind.Unspecified:
                    return Times.Iso(time);
                case decimal number:
                    return Number(number, key);
                // JSON has a float's shortest digits: 0.1, not 0.10000000149011612.
                case float real:
                    return double.Parse(
                        real.ToString("R", CultureInfo.InvariantCulture),
                        CultureInfo.InvariantCulture);
                case Guid id:
                    return id.ToString();
                case ReadOnlyMemory<byte> bytes:
                    return bytes.ToArray();
                // DateOnly exists since .NET 6, which this package does not require.
                case IFormattable date when value.GetType().FullName == "System.DateOnly":
                    return date.ToString("yyyy-MM-dd", CultureInfo.InvariantCulture);
                default:
                    throw new InvalidArgumentException(
                        $"parameters[{key}] is a {value.GetType()}; {Instead(value)}");
            }
        }

        /// <summary>Says what to use instead of a value that SQL has no type for.</summary>
        private static string Instead(object value) =>
            value switch
            {
                DateTime _ => "it has no time zone: use a DateTimeOffset, or a DateTime whose "
                    + "Kind is Utc or Local",
                ulong _ => "it is above 2^63 - 1, the largest SQL integer; pass it as text",
                IEnumerable _ => "a parameter is one value. For a list, write "
                    + "IN (SELECT value FROM json_each(?)) and pass "
                    + "JsonSerializer.Serialize(list)",
                _ => "use null, a bool, an int, a long, a double, a decimal, a string, a byte[], "
                    + "a DateTimeOffset, a TimeSpan, a Guid, an enum or a StreamId",
            };

        /// <summary>Converts a decimal to the number that JSON and SQL write with the same
        /// digits.</summary>
        private static object Number(decimal number, object key)
        {
            if (decimal.Truncate(number) == number
                && number >= long.MinValue && number <= long.MaxValue)
            {
                return (long)number;
            }
            var nearest = (double)number;
            string digits = nearest.ToString("R", CultureInfo.InvariantCulture);
            return decimal.TryParse(
                digits, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal back)
                && back == number
                ? nearest
                : throw new InvalidArgumentException(
                    $"parameters[{key}] is a decimal with no exact SQL representation; round it "
                    + "to 15 digits, or pass it as text if the data holds text");
        }

        private KmbBytes Pin(byte[] bytes)
        {
            GCHandle handle = GCHandle.Alloc(bytes, GCHandleType.Pinned);
            pinned.Add(handle);
            return new KmbBytes
            {
                Data = (byte*)handle.AddrOfPinnedObject(),
                Len = (UIntPtr)bytes.Length,
            };
        }

        public void Dispose()
        {
            foreach (GCHandle handle in pinned)
            {
                handle.Free();
            }
            pinned.Clear();
        }
    }
}

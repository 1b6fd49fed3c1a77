using System;
using System.Linq;
using System.Text;

namespace Kimberlite.Client
{
    /// <summary>Converts text for the library and back.</summary>
    internal static class Text
    {
        /// <summary>The most bytes of UTF-8 for one UTF-16 code unit.</summary>
        internal const long MaxBytesPerChar = 3;

        /// <summary>UTF-8 that refuses a lone surrogate, instead of replacing it with a question
        /// mark.</summary>
        internal static readonly UTF8Encoding Strict = new UTF8Encoding(false, true);

        internal static byte[] Utf8(string text, string name)
        {
            if (text == null)
            {
                throw new InvalidArgumentException($"{name} is null");
            }
            try
            {
                return Strict.GetBytes(text);
            }
            catch (EncoderFallbackException e)
            {
                throw LoneSurrogate(name, e);
            }
        }

        internal static Exception LoneSurrogate(string name, EncoderFallbackException e) =>
            new InvalidUtf8Exception($"{name} has a lone surrogate at index {e.Index}");

        internal static unsafe string Of(byte* utf8, UIntPtr length) =>
            length == UIntPtr.Zero ? "" : Encoding.UTF8.GetString(utf8, checked((int)length));

        /// <summary>Encodes an element of a list, or one of its members; returns the length. The
        /// name is only formatted for an error.</summary>
        internal static int Write(string? text, Span<byte> room, string list, int i, string member)
        {
            try
            {
                return text == null ? 0 : Strict.GetBytes(text, room);
            }
            catch (EncoderFallbackException e)
            {
                throw LoneSurrogate($"{list}[{i}]{member}", e);
            }
        }

        internal static byte[] FromHex(string text, string name) =>
            text?.Length % 2 == 0 && text!.All(Uri.IsHexDigit)
                ? Enumerable.Range(0, text!.Length / 2)
                    .Select(i => Convert.ToByte(text.Substring(2 * i, 2), 16)).ToArray()
                : throw new InvalidArgumentException($"{name} must be pairs of hexadecimal digits");

        /// <summary>Bytes as lower case hexadecimal digits.</summary>
        internal static string Hex(byte[] bytes)
        {
            var text = new StringBuilder(bytes.Length * 2);
            foreach (byte one in bytes)
            {
                text.Append(one.ToString("x2"));
            }
            return text.ToString();
        }
    }
}

using System;
using System.Text;

namespace Kimberlite.Client
{
    /// <summary>Converts text for the library and back.</summary>
    internal static class Text
    {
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

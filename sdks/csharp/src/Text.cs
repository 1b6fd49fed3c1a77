using System;
using System.Buffers.Binary;
using System.Linq;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text;

namespace Kimberlite.Client
{
    /// <summary>Converts text for the library and back.</summary>
    internal static class Text
    {
        /// <summary>The most bytes of UTF-8 for one UTF-16 code unit.</summary>
        internal const long MaxBytesPerChar = 3;

        /// <summary>The encoder is faster than a loop for longer text.</summary>
        private const int MaxShortChars = 24;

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
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        internal static int Write(
            string? text, Span<byte> room, string list, int i, string member) =>
            text == null ? 0
                : TryWriteShortAscii(text, room) ? text.Length
                : Encode(text, room, list, i, member);

        /// <summary>Types, subjects and ids are usually short and ASCII, and calling the encoder
        /// takes longer than converting them.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private static bool TryWriteShortAscii(string text, Span<byte> room)
        {
            if (text.Length < 4 || text.Length > MaxShortChars || !BitConverter.IsLittleEndian)
            {
                return false;
            }
            // Each step converts four characters; the last step may overlap the previous one.
            int last = text.Length - 4;
            ulong bits = 0;
            for (int at = 0; at < last; at += 4)
            {
                bits |= NarrowFour(text, room, at);
            }
            return ((bits | NarrowFour(text, room, last)) & 0xFF80_FF80_FF80_FF80) == 0;
        }

        /// <summary>Writes four characters as bytes, which is correct only if they are ASCII.
        /// Returns the characters, so that the caller can check that.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private static ulong NarrowFour(string text, Span<byte> room, int at)
        {
            ulong four = MemoryMarshal.Read<ulong>(MemoryMarshal.AsBytes(text.AsSpan(at, 4)));
            ulong pairs = four | (four >> 8);
            uint bytes = (uint)(pairs & 0xFFFF) | ((uint)(pairs >> 32) << 16);
            BinaryPrimitives.WriteUInt32LittleEndian(room.Slice(at, 4), bytes);
            return four;
        }

        private static int Encode(string text, Span<byte> room, string list, int i, string member)
        {
            try
            {
                return Strict.GetBytes(text, room);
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

using System;
using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Generic;
using System.Text;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>The encoded arguments of an administrative call. The library validates their
    /// values.</summary>
    internal sealed unsafe class Invocation
    {
        private readonly ArrayBufferWriter<byte> arguments = new ArrayBufferWriter<byte>();

        internal ReadOnlySpan<byte> Encoded => arguments.WrittenSpan;

        internal void Add(string name, long value) => Put(name, Abi.FieldNumber, value);

        internal void Add(string name, bool value) => Add(name, value ? 1 : 0);

        internal void Add(string name, StreamId value) => Add(name, value.Value);

        internal void Add(string name, StreamArgument value)
        {
            if (value.Named is string streamName)
            {
                Add("stream_name", streamName);
            }
            else
            {
                Add(name, (long)value.Number);
            }
        }

        internal void Add(string name, TimeSpan value) =>
            Add(name, value < TimeSpan.Zero ? -1 : (long)Times.Ms(value));

        internal void Add(string name, string value) => PutBytes(name, Text.Utf8(value, name));

        internal void Add(string name, IReadOnlyList<long> values)
        {
            var list = new Invocation();
            foreach (long value in values)
            {
                list.Add("", value);
            }
            PutBytes(name, list.Encoded);
        }

        internal void Add(string name, IReadOnlyList<string> values)
        {
            _ = values ?? throw new InvalidArgumentException($"{name} is null");
            var list = new Invocation();
            foreach (string value in values)
            {
                list.PutBytes("", Text.Utf8(value, $"an element of {name}"));
            }
            PutBytes(name, list.Encoded);
        }

        internal static T RunOffline<T>(
            uint number, Action<Invocation> encode, Func<RecordReader, T> read)
        {
            var invocation = new Invocation();
            encode(invocation);
            LibraryLoader.Load();
            KmbRecord* result = null;
            KmbDetail* detail = null;
            fixed (byte* start = invocation.Encoded)
            {
                uint error = Native.kmb_invoke_offline(
                    number, start, (UIntPtr)invocation.Encoded.Length, &result, &detail);
                Failure.Check(error, detail);
            }
            try
            {
                return read(RecordReader.Copy(result));
            }
            finally
            {
                Native.kmb_record_free(result);
            }
        }

        private void Put(string name, uint kind, long number)
        {
            Span<byte> field = stackalloc byte[name.Length + 2 + sizeof(long)];
            field[0] = (byte)Encoding.UTF8.GetBytes(name, field.Slice(1));
            field[name.Length + 1] = (byte)kind;
            BinaryPrimitives.WriteInt64LittleEndian(field.Slice(name.Length + 2), number);
            arguments.Write(field);
        }

        internal void PutBytes(string name, ReadOnlySpan<byte> value)
        {
            Put(name, Abi.FieldBytes, value.Length);
            arguments.Write(value);
        }
    }

    /// <summary>Reads a result's fields in order. Those that the library lacks are zero or
    /// empty.</summary>
    internal sealed class RecordReader
    {
        private ReadOnlyMemory<byte> rest;

        private RecordReader(ReadOnlyMemory<byte> encoded) => rest = encoded;

        internal static unsafe RecordReader Copy(KmbRecord* result) => new RecordReader(
            new ReadOnlySpan<byte>(result->Data, checked((int)result->DataLen)).ToArray());

        internal long Number() => rest.IsEmpty ? 0 : BinaryPrimitives.ReadInt64LittleEndian(
            Take(rest.Span[0] + 2 + sizeof(long)).Span[^sizeof(long)..]);

        internal ReadOnlyMemory<byte> Data() => Take(checked((int)Number()));

        internal string Text() => Encoding.UTF8.GetString(Data().Span);

        internal RecordReader Nested() => new RecordReader(Data());

        internal IReadOnlyList<T> Elements<T>(Func<RecordReader, T> read)
        {
            var elements = new List<T>();
            while (!rest.IsEmpty)
            {
                elements.Add(read(this));
            }
            return elements;
        }

        private ReadOnlyMemory<byte> Take(int length)
        {
            ReadOnlyMemory<byte> taken = rest.Slice(0, length);
            rest = rest.Slice(length);
            return taken;
        }
    }

    /// <content>Runs the generated administrative calls.</content>
    public sealed unsafe partial class KimberliteClient
    {
        private Task<T> InvokeAsync<T>(
            ICallSpan? span,
            uint number,
            Action<Invocation> encode,
            Func<RecordReader, T> read,
            CancellationToken cancellationToken) =>
            Ask(
                span,
                (client, queue, call, tag, operation, detail) =>
                {
                    var invocation = new Invocation();
                    encode(invocation);
                    fixed (byte* start = invocation.Encoded)
                    {
                        return Native.kmb_submit_invoke(
                            client, queue, number, start, (UIntPtr)invocation.Encoded.Length,
                            call, tag, operation, detail);
                    }
                },
                completion => read(RecordReader.Copy((KmbRecord*)completion->Result)),
                cancellationToken);
    }
}

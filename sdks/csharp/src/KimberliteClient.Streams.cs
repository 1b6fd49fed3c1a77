using System;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Creating and describing streams.</content>
    public sealed unsafe partial class KimberliteClient
    {
        /// <summary>Creates a stream, or returns the id of the existing one with the same name and
        /// class.</summary>
        /// <param name="name">UTF-8 of 1 to <see cref="Limits.StreamNameBytes"/> bytes.</param>
        /// <param name="dataClass">Decides what is audited: for <see cref="DataClass.Phi"/>, every
        /// read and query.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The stream's id.</returns>
        /// <exception cref="StreamExistsException">A stream of that name has another data
        /// class.</exception>
        public Task<StreamId> CreateStreamAsync(
            string name, DataClass dataClass, CancellationToken cancellationToken = default) =>
            CreateStreamWithAsync(name, dataClass, null, cancellationToken);

        /// <summary><see cref="CreateStreamAsync"/> with options.</summary>
        /// <param name="name">The stream's name.</param>
        /// <param name="dataClass">The class of its data.</param>
        /// <param name="options">The options; null for the defaults.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The stream's id.</returns>
        public Task<StreamId> CreateStreamWithAsync(
            string name,
            DataClass dataClass,
            CreateStreamOptions? options,
            CancellationToken cancellationToken = default) =>
            Ask(
                connection.Trace("create_stream"),
                (client, queue, call, tag, operation, detail) =>
                {
                    byte[] utf8 = Text.Utf8(name, nameof(name));
                    uint flags = options?.ExactName == true ? Abi.CreateExactName : 0;
                    fixed (byte* text = utf8)
                    {
                        return Native.kmb_submit_stream_create(
                            client, queue, text, (UIntPtr)utf8.Length, Class(dataClass), flags,
                            call, tag, operation, detail);
                    }
                },
                completion => new StreamId((long)completion->Values[0]),
                cancellationToken);

        /// <summary>An invalid number must not become a valid class by losing its upper
        /// bits.</summary>
        private static byte Class(DataClass dataClass) =>
            (uint)dataClass <= byte.MaxValue ? (byte)dataClass : byte.MaxValue;

        /// <summary>A function of the library whose only arguments are a client and perhaps a
        /// number.</summary>
        private delegate uint Request(
            IntPtr client,
            IntPtr queue,
            KmbCallOptions* call,
            ulong tag,
            ulong* operation,
            KmbDetail** detail);

        private Task<T> Ask<T>(
            ICallSpan? span,
            Request request,
            Decoder<T> decoder,
            CancellationToken cancellationToken) =>
            span.Around(Call<T>.Copying(connection, Submit(request), decoder, cancellationToken));

        private Submission Submit(Request request) => (queue, tag, operation, detail) =>
        {
            KmbCallOptions used = callOptions;
            return request(connection.Value, queue, &used, tag, operation, detail);
        };

        /// <summary>Returns information about a stream.</summary>
        /// <param name="stream">Its id.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>Its name, data class, size and head.</returns>
        public Task<StreamInfo> GetStreamAsync(
            StreamId stream, CancellationToken cancellationToken = default) =>
            Ask(
                connection.Trace("stream_info", stream),
                (client, queue, call, tag, operation, detail) => Native.kmb_submit_stream_info(
                    client, queue, (ulong)stream.Value, call, tag, operation, detail),
                StreamInfo.First,
                cancellationToken);

        /// <summary>Returns information about a stream.</summary>
        /// <param name="name">Its name, which is not case-sensitive.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>Its id, data class, size and head.</returns>
        public Task<StreamInfo> GetStreamAsync(
            string name, CancellationToken cancellationToken = default) =>
            Ask(
                connection.Trace("stream_info"),
                (client, queue, call, tag, operation, detail) =>
                {
                    byte[] utf8 = Text.Utf8(name, "name");
                    fixed (byte* text = utf8)
                    {
                        return Native.kmb_submit_stream_by_name(
                            client, queue, text, (UIntPtr)utf8.Length, call, tag, operation,
                                detail);
                    }
                },
                StreamInfo.First,
                cancellationToken);
    }
}

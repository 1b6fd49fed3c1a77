using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <content>Streams, tenants and verification.</content>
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

        /// <summary>Lists the tenant's streams.</summary>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The streams, ordered by id.</returns>
        public Task<IReadOnlyList<StreamInfo>> ListStreamsAsync(
            CancellationToken cancellationToken = default) =>
            Ask<IReadOnlyList<StreamInfo>>(
                connection.Trace("list_streams"),
                Native.kmb_submit_list_streams,
                completion =>
                {
                    var list = (KmbStreamList*)completion->Result;
                    var streams = new StreamInfo[(int)list->Count];
                    for (int i = 0; i < streams.Length; i++)
                    {
                        streams[i] = new StreamInfo(list->Streams + i);
                    }
                    return streams;
                },
                cancellationToken);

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

        /// <summary>Creates a tenant; requires the admin role.</summary>
        /// <param name="tenantId">Its number.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>Whether this call created it.</returns>
        public Task<bool> CreateTenantAsync(
            long tenantId, CancellationToken cancellationToken = default) =>
            Ask(
                connection.Trace("create_tenant"),
                (client, queue, call, tag, operation, detail) => Native.kmb_submit_create_tenant(
                    client, queue, Times.Count(tenantId, nameof(tenantId)), call, tag, operation,
                        detail),
                completion => completion->Values[0] != 0,
                cancellationToken);

        /// <summary>Deletes a tenant; requires the admin role. Its streams can no longer be
        /// reached.</summary>
        /// <param name="tenantId">Its number.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>A task that completes when the tenant is deleted.</returns>
        public Task DeleteTenantAsync(
            long tenantId, CancellationToken cancellationToken = default) =>
            Ask(
                connection.Trace("delete_tenant"),
                (client, queue, call, tag, operation, detail) => Native.kmb_submit_delete_tenant(
                    client, queue, Times.Count(tenantId, nameof(tenantId)), call, tag, operation,
                        detail),
                completion => true,
                cancellationToken);

        /// <summary>Lists the tenants on which the caller is an admin.</summary>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>Their numbers, in order.</returns>
        public Task<IReadOnlyList<long>> ListTenantsAsync(
            CancellationToken cancellationToken = default) =>
            Ask<IReadOnlyList<long>>(
                connection.Trace("list_tenants"),
                Native.kmb_submit_list_tenants,
                completion =>
                {
                    var list = (KmbTenantList*)completion->Result;
                    return new ReadOnlySpan<long>(list->TenantIds, (int)list->Count).ToArray();
                },
                cancellationToken);

        /// <summary>Verifies a stream's hash chain on the server.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The result, also if something was altered.</returns>
        public Task<Verification> VerifyAsync(
            StreamId stream, CancellationToken cancellationToken = default) =>
            Ask(
                connection.Trace("verify", stream),
                (client, queue, call, tag, operation, detail) => Native.kmb_submit_verify(
                    client, queue, (ulong)stream.Value, call, tag, operation, detail),
                completion => new Verification(completion),
                cancellationToken);

        /// <summary>Reads a stream up to its current end and verifies its hash chain in this
        /// process. It trusts the server only for the stream's name, class and head.</summary>
        /// <param name="stream">The stream.</param>
        /// <param name="cancellationToken">Cancels the call.</param>
        /// <returns>The result, also if something was altered.</returns>
        public Task<Verification> VerifyLocallyAsync(
            StreamId stream, CancellationToken cancellationToken = default) =>
            Ask(
                connection.Trace("verify_locally", stream),
                (client, queue, call, tag, operation, detail) => Native.kmb_submit_verify_locally(
                    client, queue, (ulong)stream.Value, call, tag, operation, detail),
                completion => new Verification(completion),
                cancellationToken);
    }
}

using System;
using System.Collections.Generic;
using System.Linq;

namespace Kimberlite.Client
{
    /// <summary>Where and as whom a client connects, and its options.</summary>
    public sealed partial class KimberliteOptions
    {
        private readonly Dictionary<string, object> chosen = new Dictionary<string, object>();

        /// <summary>Creates options without an address, as <c>IOptions</c> and configuration
        /// binding require.</summary>
        public KimberliteOptions() => Addresses = Array.Empty<string>();

        /// <summary>Creates options with the default values.</summary>
        /// <param name="addresses">As for <see cref="Addresses"/>.</param>
        public KimberliteOptions(params string[] addresses) => Addresses = addresses;

        /// <summary>The address of the database: <c>host:port</c>, <c>tls://host:port</c>,
        /// <c>embedded:FOLDER</c> for one in this process, <c>memory:</c> for one in memory that
        /// lasts as long as its client, or <c>memory:NAME</c> for one that clients in this process
        /// share. If there are several addresses, they must belong to members of the same
        /// database.
        /// A bare host uses TLS except on loopback; <c>tcp://</c> opts out.</summary>
        public IReadOnlyList<string> Addresses { get; set; }

        /// <summary>The tenant whose data the client accesses. Default: 1.</summary>
        public long? TenantId { get; set; }

        /// <summary>The token issued by the server's administrator; an embedded database does not
        /// need one.</summary>
        public string? AuthToken { get; set; }

        /// <summary>Sets an option by its name in spec/api.toml.</summary>
        internal void Set(string name, object value) => chosen[name] = value;

        private TimeSpan Duration(string name, long otherwiseMs) =>
            chosen.TryGetValue(name, out object? value)
                ? (TimeSpan)value
                : TimeSpan.FromMilliseconds(otherwiseMs);

        private long Number(string name, long otherwise) =>
            chosen.TryGetValue(name, out object? value) ? (long)value : otherwise;

        private bool Flag(string name, bool otherwise) =>
            chosen.TryGetValue(name, out object? value) ? (bool)value : otherwise;

        private string Text(string name, string otherwise) =>
            chosen.TryGetValue(name, out object? value) ? (string)value : otherwise;

        /// <summary>Creates the library's copy of the options, which the caller must
        /// free.</summary>
        internal unsafe IntPtr Build()
        {
            LibraryLoader.Load();
            IntPtr options;
            KmbDetail* detail;
            Failure.Check(Native.kmb_options_new(&options, &detail), detail);
            try
            {
                var addresses = Addresses
                    ?? throw new InvalidArgumentException("addresses is null");
                for (int i = 0; i < addresses.Count; i++)
                {
                    byte[] address = Client.Text.Utf8(addresses[i], $"addresses[{i}]");
                    fixed (byte* text = address)
                    {
                        Failure.Check(
                            Native.kmb_options_add_address(
                                options, text, (UIntPtr)address.Length, &detail),
                            detail);
                    }
                }
                if (TenantId is long tenant)
                {
                    Failure.Check(
                        Native.kmb_options_set_tenant(
                            options, Times.Count(tenant, nameof(TenantId)), &detail),
                        detail);
                }
                if (AuthToken != null)
                {
                    byte[] token = Client.Text.Utf8(AuthToken, "authToken");
                    fixed (byte* text = token)
                    {
                        Failure.Check(
                            Native.kmb_options_set_auth_token(
                                options, text, (UIntPtr)token.Length, &detail),
                            detail);
                    }
                }
                Give(options, "client_name", "kimberlite-csharp");
                foreach (KeyValuePair<string, object> option in chosen.ToArray())
                {
                    if (option.Value is bool flag)
                    {
                        Give(options, option.Key, flag ? "true" : "false");
                    }
                    // Configuration binders write back the empty defaults that they have read.
                    else if (option.Value is not "")
                    {
                        Give(options, option.Key, option.Value);
                    }
                }
                return options;
            }
            catch
            {
                Native.kmb_options_free(options);
                throw;
            }
        }

        private static unsafe void Give(IntPtr options, string option, object? value)
        {
            byte[] name = Client.Text.Utf8(option, "an option's name");
            byte[] words = value is long || value is TimeSpan
                ? Array.Empty<byte>()
                : Client.Text.Utf8((string)value!, option);
            KmbDetail* detail;
            fixed (byte* key = name, text = words)
            {
                uint error;
                if (value is long || value is TimeSpan)
                {
                    ulong number = value is TimeSpan duration ? Times.Ms(duration)
                        : Times.Count((long)value, option);
                    error = Native.kmb_options_set_u64(
                        options, key, (UIntPtr)name.Length, number, &detail);
                }
                else
                {
                    error = Native.kmb_options_set_string(
                        options, key, (UIntPtr)name.Length, text, (UIntPtr)words.Length, &detail);
                }
                Failure.Check(error, detail);
            }
        }
    }
}

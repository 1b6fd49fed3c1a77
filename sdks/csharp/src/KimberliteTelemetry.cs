#if NET8_0_OR_GREATER
using System;
using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using System.Text.RegularExpressions;
using System.Threading.Tasks;

namespace Kimberlite.Client
{
    /// <summary>OpenTelemetry tracing through <see cref="ActivitySource"/>. It requires .NET 8 or
    /// newer.</summary>
    public static class KimberliteTelemetry
    {
        /// <summary>The name to pass to OpenTelemetry's <c>AddSource</c>.</summary>
        public const string SourceName = "kimberlite";

        private static readonly ActivitySource Source =
            new(SourceName, typeof(KimberliteTelemetry).Assembly.GetName().Version?.ToString(3));

        private static readonly Regex Server =
            new(@"^(?!embedded:|memory:)(?:\w+://)?\[?([^\]/]+)\]?:([0-9]{1,5})$");

        /// <summary>Records an activity for each call of a client and of its views. Calling it
        /// again replaces the settings.</summary>
        /// <param name="client">The client.</param>
        /// <param name="propagate">Whether sampled writes add a <c>traceparent</c> to the metadata
        /// of their events. A retry with the key of an error must then come from the same
        /// process.</param>
        public static void Instrument(KimberliteClient client, bool propagate = false)
        {
            Connection root =
                client?.Connection.Root ?? throw new InvalidArgumentException("client is null");
            ActivityTagsCollection common = ClientTags(root.TenantId, root.Address);
            root.Tracer = (operation, stream, sql) =>
                new CallSpan(Start(common, operation, stream), sql, propagate);
        }

        /// <summary>Returns the span that wrote an event, for use as a parent or link.</summary>
        /// <param name="one">An event that was read.</param>
        /// <returns>Its context, or the current one if the event has no valid
        /// <c>traceparent</c>.</returns>
        public static ActivityContext WriterContext(Event one)
        {
            var options = new JsonDocumentOptions { MaxDepth = Limits.MetadataBytes };
            try
            {
                using JsonDocument metadata = JsonDocument.Parse(one.Metadata ?? "{}", options);
                if (metadata.RootElement.TryGetProperty("traceparent", out JsonElement value)
                    && value.ValueKind == JsonValueKind.String
                    && ActivityContext.TryParse(value.GetString(), null, true, out var writer))
                {
                    return writer;
                }
            }
            catch (InvalidOperationException e) when (e is not ObjectDisposedException)
            {
                // .NET rejects some valid JSON, such as an escaped unpaired surrogate.
            }
            return Activity.Current?.Context ?? default;
        }

        internal static ActivityTagsCollection ClientTags(long tenantId, string? address)
        {
            CultureInfo invariant = CultureInfo.InvariantCulture;
            var tags = new ActivityTagsCollection
            {
                ["db.system.name"] = "kimberlite",
                ["db.namespace"] = tenantId.ToString(invariant),
            };
            if (Server.Match(address ?? "") is { Success: true } server)
            {
                tags["server.address"] = server.Groups[1].Value;
                tags["server.port"] = int.Parse(server.Groups[2].Value, invariant);
            }
            return tags;
        }

        private static unsafe string Masked(string sql)
        {
            byte[] text = Text.Utf8(sql, "sql");
            fixed (byte* at = text)
            {
                UIntPtr length;
                KmbDetail* detail;
                uint error = Native.kmb_mask_sql(at, (UIntPtr)text.Length, at, &length, &detail);
                Failure.Check(error, detail);
                return Text.Of(at, length);
            }
        }

        private static Activity? Start(
            ActivityTagsCollection common, string operation, StreamId? stream)
        {
            if (!Source.HasListeners())
            {
                return null;
            }
            // The collection omits null values.
            var tags = new ActivityTagsCollection(common)
            {
                ["db.operation.name"] = operation,
                ["kimberlite.stream.id"] = stream?.Value,
            };
            Activity? parent = Activity.Current;
            Activity? activity = Source.StartActivity(
                operation, ActivityKind.Client, default(ActivityContext), tags);
            // The caller continues while the call is pending, and its next call is not a child.
            Activity.Current = parent is { IsStopped: false } ? parent : null;
            return activity;
        }

        private sealed class CallSpan : ICallSpan
        {
            private readonly Activity? activity;
            private readonly string? sql;
            private readonly bool propagate;

            internal CallSpan(Activity? activity, string? sql, bool propagate)
            {
                this.activity = activity;
                this.sql = sql;
                this.propagate = propagate;
            }

            public string? Writing(int events)
            {
                if (events > 1)
                {
                    activity?.SetTag("db.operation.batch.size", events);
                }
                bool sampled = activity is { Recorded: true, IdFormat: ActivityIdFormat.W3C };
                return propagate && sampled ? activity!.Id : null;
            }

            public void End(Task call)
            {
                if (!call.IsCompletedSuccessfully)
                {
                    Exception? error = call.Exception?.InnerException;
                    var own = (error is OperationCanceledException ? error.InnerException : error)
                        as KimberliteException;
                    string? code = call.IsCanceled ? "CANCELLED" : own?.ErrorName;
                    // The message is omitted, because it can quote SQL.
                    activity?.SetStatus(ActivityStatusCode.Error)
                        .SetTag("error.type", code ?? error?.GetType().FullName)
                        .SetTag("db.response.status_code", code);
                }
                else if (sql != null && activity != null)
                {
                    // Masking is reliable only for valid SQL.
                    activity.SetTag("db.query.text", Masked(sql));
                }
                activity?.Dispose();
            }
        }
    }
}
#endif

using System;

namespace Kimberlite.Client
{
    /// <summary>The stream of a call: an id or a name.</summary>
    internal readonly struct StreamArgument
    {
        private readonly string? name;

        private StreamArgument(StreamId? id, string? name) => (Id, this.name) = (id, name);

        internal StreamId? Id { get; }

        /// <summary>The id for the library; 0 for a name.</summary>
        internal ulong Number => (ulong)(Id?.Value ?? 0);

        public static implicit operator StreamArgument(StreamId id) => new(id, null);

        public static implicit operator StreamArgument(string name) => new(null, name);

        /// <summary>The name for the library; null for an id.</summary>
        internal byte[]? Name(out UIntPtr size)
        {
            byte[]? utf8 = Id.HasValue ? null : Text.Utf8(name!, nameof(name));
            size = (UIntPtr)(utf8?.Length ?? 0);
            // An empty array is pinned as NULL, which the library would read as no name.
            return utf8?.Length == 0 ? new byte[1] : utf8;
        }
    }
}

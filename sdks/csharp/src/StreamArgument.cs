using System;

namespace Kimberlite.Client
{
    /// <summary>The stream of a call: an id or a name. Both convert to it implicitly.</summary>
    /// <remarks>Overloads take it instead of a string, so that <c>default</c> and <c>new(7)</c>
    /// still select a <see cref="StreamId"/>.</remarks>
    public readonly struct StreamArgument
    {
        private readonly string? name;

        private StreamArgument(StreamId? id, string? name) => (Id, this.name) = (id, name);

        internal StreamId? Id { get; }

        /// <summary>The id for the library; 0 for a name.</summary>
        internal ulong Number => (ulong)(Id?.Value ?? 0);

        /// <summary>The name; null for an id.</summary>
        internal string? Named =>
            Id.HasValue ? null : name ?? throw new InvalidArgumentException("stream is null");

        /// <summary>Selects a stream by its id.</summary>
        /// <param name="id">The id.</param>
        public static implicit operator StreamArgument(StreamId id) => new(id, null);

        /// <summary>Selects a stream by its name.</summary>
        /// <param name="name">The name.</param>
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

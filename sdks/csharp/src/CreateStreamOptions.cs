using System;

namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="KimberliteClient.CreateStreamWithAsync"/>.</summary>
    public sealed class CreateStreamOptions
    {
        /// <summary>Throws <see cref="StreamExistsException"/> if an existing stream's name differs
        /// only in case. By default, that stream is returned and a warning is logged.</summary>
        public bool ExactName { get; set; }
    }
}

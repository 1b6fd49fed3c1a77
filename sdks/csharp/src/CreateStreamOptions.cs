using System;

namespace Kimberlite.Client
{
    /// <summary>The options of <see cref="KimberliteClient.CreateStreamWithAsync"/>.</summary>
    public sealed class CreateStreamOptions
    {
        /// <summary>Checks the case of an existing stream's name on a server of 0.1.1 too.
        /// Later databases always throw <see cref="StreamExistsException"/>.</summary>
        public bool ExactName { get; set; }
    }
}

#if !NET5_0_OR_GREATER
namespace System.Runtime.CompilerServices
{
    /// <summary>The compiler needs this type for <c>init</c> accessors, through which JSON
    /// serializers restore values. Frameworks before .NET 5 lack it.</summary>
    internal static class IsExternalInit
    {
    }
}
#endif

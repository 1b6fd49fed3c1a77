using System;

/// <summary>The baseline for .NET's memory and startup time: prints 0 for each line of
/// input.</summary>
internal static class Empty
{
    private static void Main()
    {
        while (Console.ReadLine() != null)
        {
            Console.WriteLine(0);
        }
    }
}

using System.Globalization;
using System.Text.RegularExpressions;

namespace Kimberlite.Client
{
    /// <summary>The metadata field with the number of a subject's earlier events. It reveals erased
    /// events, which a subject filter does not return.</summary>
    internal static class SubjectSequence
    {
        private const string Name = "\"" + AggregateRules.SequenceField + "\"";

        /// <summary>The field, another string or a brace. Not every framework has a JSON parser,
        /// and the database has validated the text.</summary>
        private static readonly Regex Tokens =
            new(Name + @"\s*:\s*([0-9]{1,18})(?=\s*[,}])|""(?:[^""\\]|\\.)*""|[{}]");

        internal static string Metadata(long earlier) => $"{{{Name}:{earlier}}}";

        internal static bool HasGap(Page page, long earlier)
        {
            for (int i = page.Count - 1; i >= 0; i--)
            {
                if (Find(page[i].Metadata ?? "") is long sequence)
                {
                    return sequence > earlier + i;
                }
            }
            return false;
        }

        private static long? Find(string metadata)
        {
            int depth = 0;
            for (Match token = Tokens.Match(metadata); token.Success; token = token.NextMatch())
            {
                if (depth == 1 && token.Groups[1].Success)
                {
                    return long.Parse(token.Groups[1].Value, CultureInfo.InvariantCulture);
                }
                depth += metadata[token.Index] switch { '{' => 1, '}' => -1, _ => 0 };
            }
            return null;
        }
    }
}

using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Reflection;
using System.Text.RegularExpressions;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests of what the compiler accepts, and what it must reject.</summary>
    public sealed class TypeTests
    {
        /// <summary>Rows, tasks and results have their types without casts, and nullable types are
        /// distinguished. Optional arguments accept <c>null</c> or <c>default</c>.</summary>
        private const string Accepted = @"
            foreach (Visit visit in await client.QueryAsync<Visit>(""""))
            {
                long id = visit.Id;
            }
            long offset = (await client.AppendAsync(stream, ""text"")).FirstOffset;
            string text = (await client.ReadAsync(stream, default))[0].Text;
            await client.AppendAsync(stream, ""text"", default);
            await client.SubscribeAsync(stream, default, default);
            await client.FollowAsync(from: default);
            await client.OpenReaderAsync(""name"", EventFilter.All, default);
            await client.TransactAsync(new StreamAppend[0], null);
            await client.CreateStreamAsync(""name"", default, default);
            await foreach (Event one in await client.SubscribeAsync(stream)) { text = one.Text; }
            (long, string) row = (await client.QueryAsync<(long, string)>(""""))[0];";

        /// <summary>A stream is not a number, a nullable string is not a string, and so
        /// on.</summary>
        private static readonly string[] Refused =
        {
            "await client.AppendAsync(1L, \"text\");",
            "await client.AppendAsync(stream, 7);",
            "await client.CreateStreamAsync(\"name\", 1);",
            "new KimberliteClient();",
            "await client.FollowAsync(null);",
            "string type = (await client.ReadAsync(stream))[0].Type;",
            "string text = (await client.QueryAsync(\"\"))[0].GetString(0);",
            "Page page = await (await client.SubscribeAsync(stream)).NextPageAsync(default);",
            "string text = (await client.QueryAsync<Visit>(\"\"))[0];",
            "await client.CreateStreamAsync(null, DataClass.Phi);",
        };

        private static string Source(string name, string statement) => $@"#nullable enable
            using Kimberlite.Client;
            using System.Threading.Tasks;
            class {name}
            {{
                class Visit {{ public long Id {{ get; set; }} }}
                async Task Run(KimberliteClient client, StreamId stream)
                {{
                    await Task.Yield();
                    {statement}
                }}
            }}";

        /// <summary>Each invalid statement is rejected, and the valid ones are accepted.</summary>
        [Test]
        public async Task TheCompilerChecksTypes()
        {
            string folder = Path.Combine(Path.GetTempPath(), $"kimberlite-{Guid.NewGuid():N}");
            Directory.CreateDirectory(folder);
            var sources = new Dictionary<string, string> { ["Accepted"] = Accepted };
            for (int i = 0; i < Refused.Length; i++)
            {
                sources.Add($"Refused{i}", Refused[i]);
            }
            foreach ((string name, string statement) in sources)
            {
                File.WriteAllText(Path.Combine(folder, $"{name}.cs"), Source(name, statement));
            }
            string home = Path.GetDirectoryName(Programs.Dotnet)!;
            string compiler = typeof(TypeTests).Assembly
                .GetCustomAttributes<AssemblyMetadataAttribute>()
                .Single(entry => entry.Key == "Compiler").Value!;
            string references = Directory.GetDirectories(
                Path.Combine(home, "packs", "Microsoft.NETCore.App.Ref"),
                $"net{Environment.Version.Major}.0",
                SearchOption.AllDirectories).First();
            IEnumerable<string> arguments = new[]
            {
                compiler, "-nologo", "-target:library", "-warnaserror:nullable", "-langversion:8",
                $"-out:{folder}/x.dll", $"-r:{typeof(KimberliteClient).Assembly.Location}",
            };
            arguments = arguments
                .Concat(Directory.GetFiles(references, "*.dll").Select(file => $"-r:{file}"))
                .Concat(sources.Keys.Select(name => Path.Combine(folder, $"{name}.cs")));
            (_, string output) = await Programs.RunAsync(
                Programs.Dotnet, null, folder, arguments.ToArray());
            Directory.Delete(folder, true);
            IEnumerable<string> wrong = Regex.Matches(output, @"(\w+)\.cs\(.*error")
                .Select(match => match.Groups[1].Value).Distinct().OrderBy(name => name);
            Check.True(
                wrong.SequenceEqual(
                    sources.Keys.Where(name => name != "Accepted").OrderBy(name => name)),
                output);
        }
    }
}

using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Numerics;
using System.Text.Json;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <summary>Executes test-fixtures/scenarios.yaml, rendered as JSON, through this SDK;
    /// test-fixtures/README.md explains the language.</summary>
    internal sealed class ScenarioRunner
    {
        private const string Expected = "expected_";
        private const string Save = "save_";

        /// <summary>The results for one backend.</summary>
        private sealed class Counts
        {
            internal int Executed;
            internal int Steps;
            internal int Checks;
            internal int Failed;
        }

        private readonly Counts counts;
        private readonly ScenarioValues values = new ScenarioValues();
        private readonly ScenarioOperations operations;
        private string position = "before the first step";

        private ScenarioRunner(Counts counts, ScenarioOperations operations)
        {
            this.counts = counts;
            this.operations = operations;
        }

        /// <summary>Runs every scenario of a file; the exit code is 0 if none failed.</summary>
        internal static async Task<int> RunFileAsync(string path)
        {
            using JsonDocument file = JsonDocument.Parse(File.ReadAllBytes(path));
            if (file.RootElement.EnumerateObject().Any(key => key.Name != "scenarios"))
            {
                Console.Error.WriteLine($"{path}: it has other keys than scenarios");
                return 2;
            }
            var backends = new Dictionary<string, Counts>();
            foreach (
                JsonElement scenario in file.RootElement.GetProperty("scenarios").EnumerateArray())
            {
                string backend = scenario.GetProperty("backend").RequireString();
                if (!backends.TryGetValue(backend, out Counts? counts))
                {
                    backends.Add(backend, counts = new Counts());
                }
                await using var operations = new ScenarioOperations();
                await new ScenarioRunner(counts, operations).RunAsync(scenario, backend);
            }
            foreach ((string backend, Counts all) in backends)
            {
                Console.WriteLine(
                    $"scenarios {backend}: {all.Executed} executed, {all.Steps} steps, "
                    + $"{all.Checks} checks, {all.Failed} failed");
            }
            return backends.Count > 0 && backends.Values.All(all => all.Failed == 0) ? 0 : 1;
        }

        private async Task RunAsync(JsonElement scenario, string backend)
        {
            counts.Executed++;
            try
            {
                foreach (JsonProperty key in scenario.EnumerateObject())
                {
                    if (!new[] { "name", "backend", "steps" }.Contains(key.Name))
                    {
                        throw new ScenarioException($"there is no key {key.Name} in a scenario");
                    }
                }
                int index = 0;
                foreach (JsonElement step in scenario.GetProperty("steps").EnumerateArray())
                {
                    counts.Steps++;
                    position = $"step {++index}";
                    JsonProperty[] keys = step.EnumerateObject().ToArray();
                    if (keys.Length != 1)
                    {
                        throw new ScenarioException("it must have exactly one operation");
                    }
                    position += $" {keys[0].Name}";
                    await StepAsync(keys[0].Name, keys[0].Value);
                }
            }
            catch (Exception e)
            {
                // Whatever a scenario meets fails it alone.
                counts.Failed++;
                string text = e is ScenarioException ? e.Message : e.ToString();
                Console.WriteLine(
                    $"FAIL {backend} {scenario.GetProperty("name").GetString()}: {position}: "
                        + text);
            }
        }

        private async Task StepAsync(string operation, JsonElement keys)
        {
            var arguments = new ScenarioArguments(values);
            var expectations = new Dictionary<string, object?>();
            var saves = new Dictionary<string, string>();
            foreach (JsonProperty key in keys.EnumerateObject())
            {
                // The only argument whose name begins like that of an expectation.
                bool argument = key.Name == "expected_offset" && operation.StartsWith("append");
                if (key.Name.StartsWith(Save))
                {
                    saves.Add(key.Name.Substring(Save.Length), key.Value.RequireString());
                }
                else if (key.Name.StartsWith(Expected) && !argument)
                {
                    expectations.Add(key.Name.Substring(Expected.Length), values.Plain(key.Value));
                }
                else
                {
                    arguments.Put(key.Name, key.Value);
                }
            }
            Dictionary<string, object?> result = await ResultAsync(operation, arguments);
            if (result.ContainsKey("error") && !expectations.ContainsKey("error"))
            {
                throw new ScenarioException(
                    $"failed with {result["error"]}: {result["error_detail"]}");
            }
            if (!result.ContainsKey("error") && expectations.ContainsKey("error"))
            {
                throw new ScenarioException($"succeeded, not {expectations["error"]}");
            }
            foreach ((string field, object? expected) in expectations)
            {
                counts.Checks++;
                Compare(field, expected, result);
            }
            foreach ((string field, string name) in saves)
            {
                values.Save(name, result.TryGetValue(field, out object? value)
                    ? value
                    : throw new ScenarioException($"there is no {field} to save"));
            }
        }

        private async Task<Dictionary<string, object?>> ResultAsync(
            string operation, ScenarioArguments arguments)
        {
            try
            {
                return await operations.RunAsync(operation, arguments);
            }
            catch (KimberliteException e)
            {
                return new Dictionary<string, object?>
                {
                    ["error"] = e.ErrorName,
                    ["error_detail"] = e.Detail,
                    ["error_retryable"] = e.Retryable,
                    ["error_reason"] = ScenarioValues.Unsigned((long)e.Reason),
                    ["error_stream_id"] = ScenarioValues.Unsigned(e.StreamId?.Value ?? 0),
                };
            }
        }

        private static void Compare(
            string field, object? expected, Dictionary<string, object?> result)
        {
            string name = field.Replace("_contains", "").Replace("_at_least", "");
            bool there = result.TryGetValue(name, out object? actual);
            bool fits;
            if (field.EndsWith("_contains"))
            {
                fits = actual is List<object?> list
                    ? list.Any(one => ScenarioValues.Same(one, expected))
                    : actual is string text && expected is string part && text.Contains(part);
            }
            else if (field.EndsWith("_at_least"))
            {
                fits = actual is BigInteger number && expected is BigInteger least
                    && number >= least;
            }
            else
            {
                fits = there && ScenarioValues.Same(expected, actual);
            }
            if (!fits)
            {
                throw new ScenarioException(
                    $"expected_{field}: {ScenarioValues.Shown(expected)} does not fit "
                    + ScenarioValues.Shown(actual));
            }
        }
    }
}

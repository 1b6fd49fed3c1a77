using System;
using System.Collections.Generic;
using System.Globalization;
using System.Linq;
using System.Text;
using System.Text.Json;

namespace Kimberlite.Client.Tests.Scenarios
{
    /// <summary>The arguments of a call of the scenario driver, or a record among them.</summary>
    internal sealed record ScenarioArguments(JsonElement Json)
    {
        internal ScenarioArguments this[string key] => new(Json.GetProperty(key));

        internal bool Has(string key) => Json.TryGetProperty(key, out _);

        internal bool Flag(string key) => Has(key) && this[key].Json.GetBoolean();

        internal string Text(string key) => this[key].Json.GetString()!;

        internal string? OptionalText(string key) => Has(key) ? Text(key) : null;

        internal long Number(string key) => this[key].Json.GetInt64();

        internal long? OptionalNumber(string key) => Has(key) ? Number(key) : null;

        internal StreamId Stream(string key) => new(Number(key));

        internal StreamArgument NameOrId() =>
            Has("stream_name") ? (StreamArgument)Text("stream_name") : Stream("stream");

        internal TimeSpan Duration(string key) => TimeSpan.FromMilliseconds(Number(key));

        internal List<T> List<T>(string key, Func<ScenarioArguments, T> convert) =>
            this[key].Json.EnumerateArray().Select(one => convert(new(one))).ToList();

        internal List<long> Numbers(string key) => List(key, one => one.Json.GetInt64());

        internal List<string> Texts(string key) => List(key, one => one.Json.GetString()!);

        /// <summary>Converts a SQL parameter, a client's option or an event's data.</summary>
        internal object? Value() => Json.ValueKind switch
        {
            JsonValueKind.Null => null,
            JsonValueKind.Number => Json.GetInt64(),
            JsonValueKind.String => Json.GetString(),
            JsonValueKind.True or JsonValueKind.False => Json.GetBoolean(),
            _ when Has("float") => double.Parse(Text("float"), CultureInfo.InvariantCulture),
            _ => Convert.FromHexString(
                new StringBuilder().Insert(0, Text("hex"), (int)Number("times")).ToString()),
        };

        /// <summary>Returns plain bytes, unless an event has attributes.</summary>
        internal Events NewEvents()
        {
            List<ScenarioArguments> given = List("events", one => one);
            T[] Copies<T>(Func<ScenarioArguments, byte[], T> convert) => given.SelectMany(one =>
                Enumerable.Repeat(
                    convert(one, (byte[])one["data"].Value()!), (int)one.Number("copies")))
                .ToArray();
            if (given.All(e => e.Json.EnumerateObject().All(p => p.Name is "data" or "copies")))
            {
                return Copies((_, data) => data);
            }
            return Copies((e, data) => new NewEvent(
                    data, e.OptionalText("type"), e.OptionalText("subject"),
                    e.OptionalText("event_id"))
                .WithTimeNs(e.OptionalNumber("time_ns")).WithMetadata(e.OptionalText("metadata")));
        }

        internal EventFilter? Filter()
        {
            if (!Has("filter"))
            {
                return null;
            }
            ScenarioArguments given = this["filter"];
            EventFilter filter = EventFilter.All;
            filter = given.Has("prefix") ? filter.WithPrefix(given.Text("prefix")) : filter;
            filter = given.Has("types") ? filter.WithTypes(given.Texts("types")) : filter;
            filter = given.Has("subjects") ? filter.WithSubjects(given.Texts("subjects")) : filter;
            return given.Has("data_classes")
                ? filter.WithDataClasses(given.Numbers("data_classes").Select(n => (DataClass)n))
                : filter;
        }
    }
}

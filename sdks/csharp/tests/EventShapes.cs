using System;
using System.Collections.Generic;
using System.Collections.ObjectModel;
using System.Text.Json;
using System.Text.Json.Serialization;

namespace Kimberlite.Client.Tests.Shapes
{
    // Event classes as applications write them.

    internal enum Ward { General, IntensiveCare }

    internal record Box<T>(T Value);

    internal sealed class Settable<T>
    {
        public T Value { get; set; } = default!;
    }

    internal sealed class PublicField<T>
    {
        public T Value = default!;
    }

    internal sealed class Constructed<T>
    {
        public Constructed(T value) => Value = value;

        public T Value { get; }
    }

    internal sealed class Misnamed
    {
        public Misnamed(int other) => Value = other;

        public int Value { get; }
    }

    internal sealed class PrivateSet<T>
    {
        public T Value { get; private set; } = default!;

        public static PrivateSet<T> Of(T value) => new() { Value = value };
    }

    internal sealed class Internal<T>
    {
        internal T Value { get; set; } = default!;
    }

    internal abstract class DomainEvent
    {
        public Guid Id { get; } = Guid.NewGuid();
    }

    internal sealed class Tagged : DomainEvent
    {
        public List<string> Tags { get; } = new();
    }

    internal sealed class Encapsulated
    {
        private readonly List<string> _tags = new();

        public IReadOnlyList<string> Tags => _tags;

        public Encapsulated Add(string tag)
        {
            _tags.Add(tag);
            return this;
        }
    }

    internal class Animal
    {
        public string Name { get; set; } = "";

        public override bool Equals(object? obj) => true;

        public override int GetHashCode() => 0;
    }

    internal sealed class Dog : Animal
    {
        public string Breed { get; set; } = "";
    }

    internal sealed class Renamed : Animal
    {
        public new string Name { get; set; } = "";
    }

    [JsonPolymorphic(TypeDiscriminatorPropertyName = "payKind")]
    [JsonDerivedType(typeof(Card), "card"), JsonDerivedType(typeof(Cash))]
    internal record Payment;

    internal record Card(double FeeRate) : Payment;

    internal record Cash(int Cents) : Payment;

    internal record Cheque(int Number) : Payment;

    internal readonly struct PatientId
    {
        private readonly string text;

        public PatientId(string text) => this.text = text;

        public override string ToString() => text;
    }

    internal sealed class PatientIdAsText : JsonConverter<PatientId>
    {
        public override PatientId Read(
            ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            new(reader.GetString()!);

        public override void Write(
            Utf8JsonWriter writer, PatientId value, JsonSerializerOptions options) =>
            writer.WriteStringValue(value.ToString());
    }

    internal sealed class UnixSeconds : JsonConverter<DateTime>
    {
        public override DateTime Read(
            ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            DateTime.UnixEpoch.AddSeconds(reader.GetInt64());

        public override void Write(
            Utf8JsonWriter writer, DateTime value, JsonSerializerOptions options) =>
            writer.WriteNumberValue((long)(value - DateTime.UnixEpoch).TotalSeconds);
    }

    internal record Stamped([property: JsonConverter(typeof(UnixSeconds))] DateTime At);

    internal sealed class Masked
    {
        private string number = "";

        public string Number { get => new('*', number.Length); set => number = value; }
    }

    internal sealed class Annotated
    {
        private string? _session;
        private string? _label;

        [JsonPropertyName("mg")]
        public int Dose { get; set; }

        [JsonIgnore]
        public string? Password { get; set; }

        [JsonIgnore]
        public string? Session { get => _session; set => _session = value; }

        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
        public int Retries { get; set; }

        public string Label => _label ??= $"{Dose} mg";
    }

    internal record Consent(bool? Granted = true);

    internal sealed class Constants
    {
        public object Kind { get; } = "constant";

        public Animal Pet { get; } = new Dog();

        public ReadOnlyCollection<int> Codes { get; } = new(new[] { 1 });
    }

    internal sealed class OwnedList : List<int>
    {
        public string Owner { get; set; } = "";
    }

    internal sealed class Node
    {
        public Node? Next { get; set; }
    }

    internal sealed class Extensible
    {
        public int? RoomNumber { get; set; }

        [JsonExtensionData]
        public Dictionary<string, JsonElement>? Rest { get; set; }
    }

    internal record Twins(
        [property: JsonPropertyName("a_b")] int? First,
        [property: JsonPropertyName("ab")] int? Second);

    internal record Team(
        [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? TeamLead);

    internal record Admitted(
        string PatientId,
        int? RoomNumber,
        [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] Team? CareTeam,
        [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] Team[]? PastTeams,
        [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
        Dictionary<string, string>? Labels);

    internal record Measured(
        long SampleId,
        [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] byte[]? RawData,
        DateOnly? TakenOn,
        TimeOnly? TimeOfDay,
        TimeSpan? WaitTime);

    [JsonSourceGenerationOptions(
        PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, UseStringEnumConverter = true)]
    [JsonSerializable(typeof(Admitted)), JsonSerializable(typeof(Measured))]
    [JsonSerializable(typeof(PublicField<int>)), JsonSerializable(typeof(Box<(int, string)>))]
    [JsonSerializable(typeof(Constructed<int>)), JsonSerializable(typeof(PrivateSet<int>))]
    [JsonSerializable(typeof(Internal<int>)), JsonSerializable(typeof(Tagged))]
    [JsonSerializable(typeof(Box<Animal>)), JsonSerializable(typeof(Box<Payment>))]
    [JsonSerializable(typeof(Box<object>)), JsonSerializable(typeof(Box<DateTime>))]
    [JsonSerializable(typeof(Annotated)), JsonSerializable(typeof(Box<PatientId>))]
    [JsonSerializable(typeof(Masked)), JsonSerializable(typeof(Stamped))]
    [JsonSerializable(typeof(Box<Dictionary<string, double[]>>)), JsonSerializable(typeof(Twins))]
    [JsonSerializable(typeof(Encapsulated)), JsonSerializable(typeof(Box<OwnedList>))]
    internal sealed partial class ShapeContext : JsonSerializerContext
    {
    }
}

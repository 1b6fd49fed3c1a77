using System;
using System.Collections;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using System.Threading.Tasks;
using Kimberlite.Client.Tests.Shapes;

namespace Kimberlite.Client.Tests
{
    /// <summary>Generates event classes by nesting generic ones around random values.</summary>
    public sealed class EventPropertyTests
    {
        private const BindingFlags Any =
            BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic;

        private static readonly Type[] Holders =
        {
            typeof(Box<>), typeof(Settable<>), typeof(PublicField<>), typeof(Constructed<>),
            typeof(PrivateSet<>), typeof(Tuple<>), typeof(ValueTuple<>), typeof(Internal<>),
        };

        private readonly Random random = new(20260301);

        private record Sample(Type Type, object Value, bool Ordinary);

        private static Sample Leaf<T>(T value, bool ordinary = true) =>
            new(typeof(T), value!, ordinary);

        private long Ticks() => random.NextInt64(TimeSpan.TicksPerDay, 3_000_000_000_000_000_000);

        private Sample Leaf() => random.Next(18) switch
        {
            0 => Leaf(random.NextInt64(long.MinValue, long.MaxValue)),
            1 => Leaf(random.NextDouble() * Math.Pow(10, random.Next(-300, 300))),
            2 => Leaf(new decimal(random.Next(), random.Next(), 1, true, (byte)random.Next(29))),
            3 => Leaf(char.ConvertFromUtf32(random.Next(0xE000, 0x10FFFF)) + "\"\0"),
            4 => Leaf(BitConverter.GetBytes(random.Next())),
            5 => Leaf(new DateTime(Ticks(), DateTimeKind.Utc)),
            6 => Leaf(new DateTimeOffset(Ticks(), TimeSpan.FromMinutes(random.Next(-800, 800)))),
            7 => Leaf(new TimeSpan(-Ticks())),
            8 => Leaf(DateOnly.FromDayNumber(random.Next(3_000_000))),
            9 => Leaf(new TimeOnly(Ticks() % TimeSpan.TicksPerDay)),
            10 => Leaf<Ward?>((Ward)random.Next(2)),
            11 => Leaf<Payment>(new Card(random.Next())),
            12 => Leaf<Animal>(new Dog { Breed = "pug" }, ordinary: false),
            13 => Leaf<object>(random.Next(), ordinary: false),
            14 => Leaf(new DateTime(Ticks(), (DateTimeKind)random.Next(3)), ordinary: false),
            15 => Leaf(new PatientId("p1"), ordinary: false),
            16 => Leaf((char)random.Next(0xD700, 0xD900), ordinary: false),
            _ => Leaf(BitConverter.Int32BitsToSingle(random.Next(0x7F000000, int.MaxValue)), false),
        };

        private Sample Hold(Sample inner)
        {
            Type holder = Holders[random.Next(Holders.Length)];
            Type type = holder.MakeGenericType(inner.Type);
            object value = System.Runtime.CompilerServices.RuntimeHelpers
                .GetUninitializedObject(type);
            type.GetFields(Any).Single().SetValue(value, inner.Value);
            return new(type, value, inner.Ordinary && holder != typeof(Internal<>));
        }

        private Sample Collect(Sample inner)
        {
            Type list = typeof(List<>).MakeGenericType(inner.Type);
            Type map = typeof(Dictionary<,>).MakeGenericType(typeof(string), inner.Type);
            object value = Activator.CreateInstance(random.Next(2) == 0 ? list : map)!;
            (value as IList)?.Add(inner.Value);
            (value as IDictionary)?.Add("Key_1", inner.Value);
            return new(value.GetType(), value, inner.Ordinary);
        }

        /// <summary>Prints every class and bit of a value, independently of the codec.</summary>
        private static string Dump(object? value) => value switch
        {
            null => "null",
            string text => text,
            IEnumerable items => $"[{string.Join(',', items.Cast<object?>().Select(Dump))}]",
            _ when value.GetType().IsPrimitive => $"{value.GetType()} {value}",
            _ => value.GetType()
                + Dump(value.GetType().GetFields(Any).Select(field => field.GetValue(value))),
        };

        /// <summary>A value is read back unchanged, or the error names its field. Ordinary values
        /// never fail.</summary>
        [Test]
        public Task ValuesRoundTripOrFailByName()
        {
            IEventFormat format = JsonEventFormat.FromReflection();
            int rounds = Environment.GetEnvironmentVariable("KIMBERLITE_LONG") == "1" ? 3_000 : 150;
            for (int round = 0; round < rounds; round++)
            {
                Sample sample = Leaf();
                for (int depth = random.Next(3); depth > 0; depth--)
                {
                    sample = random.Next(3) == 0 ? Collect(sample) : Hold(sample);
                }
                sample = Hold(sample);
                byte[] data;
                try
                {
                    data = format.Write(sample.Value);
                }
                catch (FormatException e) when (!sample.Ordinary)
                {
                    Check.True(
                        e.Message.StartsWith("value", StringComparison.OrdinalIgnoreCase)
                            || e.Message.StartsWith("item1"),
                        $"{sample.Type}: {e.Message}");
                    continue;
                }
                Check.Equal(Dump(sample.Value), Dump(format.Read(data, sample.Type)));
            }
            return Task.CompletedTask;
        }
    }
}

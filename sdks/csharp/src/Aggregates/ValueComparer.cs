using System;
using System.Collections;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace Kimberlite.Client
{
    /// <summary>Compares a value with its decoded copy, field by field. It does not use the
    /// application's equality, which may omit fields.</summary>
    internal sealed class ValueComparer
    {
        /// <summary>For formats that do not describe what they store.</summary>
        internal static readonly ValueComparer ByFields = new(_ => null);

        private const string Changed = "the value changes when it is decoded; make it a public, "
            + "settable property, store it without loss, or mark it as ignored";

        private readonly ConcurrentDictionary<Type, Getter[]?> members = new();
        private readonly Func<Type, Getter[]?> analyze;

        /// <param name="stored">Lists the members that a serializer stores, or returns null if
        /// they are unknown. Unlike reflection, this list is complete after trimming.</param>
        internal ValueComparer(Func<Type, Getter[]?> stored) =>
            analyze = type => Analyze(type, stored);

        /// <summary>Throws a <see cref="MismatchException"/> for the first difference.</summary>
        internal void Check(object value, object decoded) =>
            Compare(value, decoded, new Dictionary<object, object>(new Identity()));

        private static bool IsBuiltIn(Type type) =>
            $"{type.Namespace}.".StartsWith("System.", StringComparison.Ordinal);

        /// <summary>Returns null for a type of .NET that has no parts to compare.</summary>
#if NET8_0_OR_GREATER
        [System.Diagnostics.CodeAnalysis.UnconditionalSuppressMessage(
            "Trimming", "IL2070", Justification = "A missing ToArray method is handled.")]
#endif
        private static Getter[]? Analyze(Type type, Func<Type, Getter[]?> listStored)
        {
            bool collection = typeof(IEnumerable).IsAssignableFrom(type) && type != typeof(string);
            if (type.IsEnum || (IsBuiltIn(type) && !type.IsGenericType && !collection))
            {
                return type == typeof(object) ? Array.Empty<Getter>() : null;
            }
            if (IsBuiltIn(type) && (type.Name is "Memory`1" or "ReadOnlyMemory`1")
                && type.GetMethod("ToArray") is MethodInfo toArray)
            {
                return new[] { new Getter("Span", memory => toArray.Invoke(memory, null)) };
            }
            Getter[]? stored = listStored(type);
            var getters = new List<Getter>(stored ?? Array.Empty<Getter>());
            var names = new HashSet<string>();
            foreach (InstanceField field in InstanceField.Of(type))
            {
                bool hidden = !names.Add(field.Info.Name)
                    && field.Property?.GetMethod?.IsVirtual != true;
                // The serializer either lists a public member, or was configured to exclude it.
                bool needed = collection
                    ? field.IsPublic && !IsBuiltIn(field.Info.DeclaringType!)
                        && !type.IsDefined(typeof(CompilerGeneratedAttribute))
                    : stored == null || !field.IsPublic || hidden;
                if (needed && !IsIgnored(field.Info) && !IsIgnored(field.Member)
                    && !typeof(Delegate).IsAssignableFrom(field.Info.FieldType))
                {
                    getters.Add(new Getter(field.Member.Name, field.Info.GetValue));
                }
            }
            return getters.ToArray();
        }

        /// <summary>Recognizes JsonIgnore, IgnoreDataMember, ProtoIgnore and the like by name. A
        /// condition other than Always (1) omits only null or default values.</summary>
        private static bool IsIgnored(MemberInfo member) =>
            member.CustomAttributes.Any(one => one.AttributeType == typeof(NonSerializedAttribute)
                || (one.AttributeType.Name.Contains("Ignore") && one.NamedArguments.All(
                    named => named.MemberName != "Condition" || named.TypedValue.Value is 1)));

        /// <summary>Replaces a value whose equality is too weak or too strict.</summary>
        private static object? Essence(object? value) => value switch
        {
            DateTime time => time.ToBinary(),
            DateTimeOffset time => (time.Ticks, time.Offset),
            Uri uri => uri.OriginalString,
#if NET8_0_OR_GREATER
            System.Text.Json.Nodes.JsonNode json => json.ToJsonString(),
#endif
#if NETCOREAPP
            System.Text.Json.JsonElement json => Compact(json),
            System.Text.Json.JsonDocument json => Compact(json.RootElement),
#endif
            _ => value,
        };

#if NETCOREAPP
        private static byte[] Compact(System.Text.Json.JsonElement json)
        {
            var bytes = new System.Buffers.ArrayBufferWriter<byte>();
            using (var writer = new System.Text.Json.Utf8JsonWriter(bytes))
            {
                json.WriteTo(writer);
            }
            return bytes.WrittenSpan.ToArray();
        }
#endif

        private void Compare(object? value, object? decoded, Dictionary<object, object> seen)
        {
            if (ReferenceEquals(value, decoded))
            {
                return;
            }
            MismatchException.Require(value != null && decoded != null, Changed);
            // An interface such as IReadOnlyList<T> does not promise the class of its collection.
            if (value!.GetType() != decoded!.GetType() && !(IsList(value) && IsList(decoded)))
            {
                throw new MismatchException(
                    $"{value.GetType().Name} would be decoded as {decoded.GetType().Name}; "
                    + "declare the exact class, or configure the serializer's derived types");
            }
            value = Essence(value)!;
            decoded = Essence(decoded)!;
            Getter[]? getters = members.GetOrAdd(value.GetType(), analyze);
            if (getters == null)
            {
                MismatchException.Require(value.Equals(decoded), Changed);
            }
            else if (!seen.TryGetValue(value, out object? partner) || partner != decoded)
            {
                seen[value] = decoded;
                RuntimeHelpers.EnsureSufficientExecutionStack();
                foreach (Getter getter in getters)
                {
                    try
                    {
                        Compare(getter.Get(value), getter.Get(decoded), seen);
                    }
                    catch (Exception e) when (MismatchException.IsAboutValue(e))
                    {
                        throw MismatchException.At(getter.Name, e);
                    }
                }
                if (value is IEnumerable items)
                {
                    CompareItems(items, (IEnumerable)decoded, seen);
                }
            }
        }

        private static bool IsList(object value) =>
#if NET8_0_OR_GREATER
            value is System.Text.Json.Nodes.JsonNode ||
#endif
            (value is IEnumerable && value is not string);

        private void CompareItems(
            IEnumerable items, IEnumerable decoded, Dictionary<object, object> seen)
        {
            if (items is byte[] bytes && decoded is byte[] copy)
            {
                MismatchException.Require(bytes.AsSpan().SequenceEqual(copy), Changed);
                return;
            }
            bool keyed = items is IDictionary && decoded is IDictionary;
            if (items is IDictionary map && decoded is IDictionary other)
            {
                // The order of a dictionary is undefined.
                object[] keys = map.Keys.Cast<object>().ToArray();
                MismatchException.Require(
                    map.Count == other.Count && keys.All(other.Contains),
                    "the keys change when they are decoded");
                items = keys.Select(key => map[key]);
                decoded = keys.Select(key => other[key]);
            }
            object?[] left = items.Cast<object?>().ToArray();
            object?[] right = decoded.Cast<object?>().ToArray();
            MismatchException.Require(left.Length == right.Length, Changed);
            for (int i = 0; i < left.Length; i++)
            {
                try
                {
                    Compare(left[i], right[i], seen);
                }
                catch (Exception e) when (MismatchException.IsAboutValue(e))
                {
                    throw MismatchException.At(MismatchException.Item(keyed, i), e);
                }
            }
        }

        internal sealed record Getter(string Name, Func<object, object?> Get);

        private sealed class Identity : EqualityComparer<object>
        {
            public override bool Equals(object? x, object? y) => x == y;

            public override int GetHashCode(object value) => RuntimeHelpers.GetHashCode(value);
        }
    }
}

#if NET8_0_OR_GREATER
using System;
using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Linq;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Kimberlite.Client
{
    /// <summary>What the source code says about a property whose key is missing. The serializer's
    /// metadata has none of this. If trimming has removed it, the property is required.</summary>
    [UnconditionalSuppressMessage("Trimming", "IL2070", Justification = "See the summary.")]
    [UnconditionalSuppressMessage("Trimming", "IL2072", Justification = "See the summary.")]
    [UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "See the summary.")]
    internal sealed class Declaration
    {
        private const string NullabilitySwitch =
            "System.Reflection.NullabilityInfoContext.IsSupported";

        internal Declaration(JsonPropertyInfo property, JsonTypeInfo owner)
        {
            MemberInfo? member = property.AttributeProvider as MemberInfo ?? Find(property, owner);
            if (member == null)
            {
                return;
            }
            Type type = property.PropertyType;
            ParameterInfo? parameter = Constructor(owner.Type)?.GetParameters().FirstOrDefault(
                one => member.Name.Equals(one.Name, StringComparison.OrdinalIgnoreCase));
            DefaultValueAttribute? attribute = member.GetCustomAttribute<DefaultValueAttribute>()
                ?? parameter?.GetCustomAttribute<DefaultValueAttribute>();
            IsNullable = Nullable.GetUnderlyingType(type) != null || IsNullableReference(member);
            if (parameter is { HasDefaultValue: true })
            {
                bool isZero = parameter.DefaultValue == null && type.IsValueType && !IsNullable;
                Default = isZero
                    ? RuntimeHelpers.GetUninitializedObject(type)
                    : Converted(parameter.DefaultValue, type);
                IsNullable |= Default == null;
            }
            else
            {
                Default = Converted(attribute?.Value, type) ?? InitialValue(property, owner);
            }
        }

        internal bool IsNullable { get; }

        /// <summary>The value for a missing key; null if it is null or there is none.</summary>
        internal object? Default { get; }

        /// <summary>Generated code of .NET 8 does not say which member a property is.</summary>
        private static MemberInfo? Find(JsonPropertyInfo property, JsonTypeInfo owner) => owner.Type
            .GetMembers(BindingFlags.Public | BindingFlags.Instance)
            .FirstOrDefault(member => member is PropertyInfo or FieldInfo && property.Name
                == (member.GetCustomAttribute<JsonPropertyNameAttribute>()?.Name
                    ?? owner.Options.PropertyNamingPolicy?.ConvertName(member.Name)
                    ?? member.Name));

        /// <summary>The constructor with parameters that the serializer calls, if any.</summary>
        private static ConstructorInfo? Constructor(Type type)
        {
            ConstructorInfo[] all = type.GetConstructors(
                BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance);
            return all.FirstOrDefault(one => one.IsDefined(typeof(JsonConstructorAttribute)))
                ?? (all.Count(one => one.IsPublic) == 1 ? all.First(one => one.IsPublic) : null);
        }

        private static bool IsNullableReference(MemberInfo member) =>
            (!AppContext.TryGetSwitch(NullabilitySwitch, out bool isSupported) || isSupported)
            && NullabilityState.Nullable == member switch
            {
                PropertyInfo property => new NullabilityInfoContext().Create(property).ReadState,
                FieldInfo field => new NullabilityInfoContext().Create(field).ReadState,
                _ => NullabilityState.Unknown,
            };

        /// <summary>A constant can have another type, as in <c>[DefaultValue(0)]</c> on a long.
        /// One that does not convert is no default.</summary>
        private static object? Converted(object? constant, Type type)
        {
            type = Nullable.GetUnderlyingType(type) ?? type;
            try
            {
                return constant == null || type.IsInstanceOfType(constant) ? constant
                    : type.IsEnum ? Enum.ToObject(type, constant)
                    : Convert.ChangeType(constant, type, CultureInfo.InvariantCulture);
            }
            catch (Exception e) when (MismatchException.IsAboutValue(e))
            {
                return null;
            }
        }

        /// <summary>The value that every new object has. Zero and the empty string do not count,
        /// because required properties start with them too, and neither do times and ids, which
        /// initializers generate.</summary>
        private static object? InitialValue(JsonPropertyInfo property, JsonTypeInfo owner)
        {
            Type? nullable = Nullable.GetUnderlyingType(property.PropertyType);
            TypeCode code = Type.GetTypeCode(nullable ?? property.PropertyType);
            if (code is TypeCode.Object or TypeCode.DateTime
                || property.Get == null || property.Set == null || owner.CreateObject == null)
            {
                return null;
            }
            try
            {
                object? value = property.Get(owner.CreateObject());
                bool isBlank = value is null or "" || (nullable == null && value is not string
                    && value.Equals(RuntimeHelpers.GetUninitializedObject(value.GetType())));
                return !isBlank && value!.Equals(property.Get(owner.CreateObject())) ? value : null;
            }
            catch (Exception e) when (MismatchException.IsAboutValue(e))
            {
                // A getter may need values that a new object does not have yet.
                return null;
            }
        }
    }
}
#endif

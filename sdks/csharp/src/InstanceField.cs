using System;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;

namespace Kimberlite.Client
{
    /// <summary>A field of an application's class, and the property that exposes it.</summary>
    internal sealed class InstanceField
    {
        private InstanceField(FieldInfo info, PropertyInfo[] properties)
        {
            Info = info;
            Property = properties.FirstOrDefault(p => info.Name == $"<{p.Name}>k__BackingField");
            IsAutomatic = Property != null;
            string name = Fold(info.Name.StartsWith("m_") ? info.Name.Substring(2) : info.Name);
            Property ??= properties.FirstOrDefault(p => !info.IsPublic && Fold(p.Name) == name);
        }

        internal FieldInfo Info { get; }

        /// <summary>The automatic property, or the property that is named like a private
        /// field.</summary>
        internal PropertyInfo? Property { get; }

        internal bool IsAutomatic { get; }

        internal MemberInfo Member => (MemberInfo?)Property ?? Info;

        /// <summary>Whether the field is a public field or a public automatic property.</summary>
        internal bool IsPublic =>
            IsAutomatic ? Property!.GetMethod?.IsPublic == true : Info.IsPublic;

        /// <summary>Lists the fields of a class, followed by those of its base classes.</summary>
#if NET8_0_OR_GREATER
        [System.Diagnostics.CodeAnalysis.UnconditionalSuppressMessage(
            "Trimming", "IL2070", Justification = "Fields only add checks, and may be missing.")]
#endif
        internal static List<InstanceField> Of(Type? type)
        {
            const BindingFlags Declared = BindingFlags.Instance | BindingFlags.Public
                | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;
            var fields = new List<InstanceField>();
            if (type != null)
            {
                PropertyInfo[] properties = type.GetProperties(Declared);
                fields.AddRange(
                    type.GetFields(Declared).Select(one => new InstanceField(one, properties)));
                fields.AddRange(Of(type.BaseType));
            }
            return fields;
        }

        /// <summary>Removes the differences between naming conventions.</summary>
        internal static string Fold(string name) => string.Concat(name
            .Where(letter => letter != '_' && letter != '-')
            .Select(letter => letter < 128 ? char.ToLowerInvariant(letter) : letter));
    }
}

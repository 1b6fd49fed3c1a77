#if NET8_0_OR_GREATER
using System;
using System.Collections.Generic;
using System.Diagnostics.CodeAnalysis;
using System.Linq;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Kimberlite.Client
{
    /// <summary>Finds the converters and naming policies with which an application can write an
    /// enum, because a query never sees the serializer options that hold them.</summary>
    [RequiresUnreferencedCode("It searches assemblies.")]
    [RequiresDynamicCode("It instantiates generic converters.")]
    internal static class DeclaredSerializers
    {
        /// <summary>Searches the enum's assembly, and the loaded ones that refer to
        /// it.</summary>
        internal static IEnumerable<JsonTypeInfo> Of(Type choice) => AppDomain.CurrentDomain
            .GetAssemblies()
            .Where(assembly => !assembly.IsDynamic && assembly != typeof(JsonConverter).Assembly)
            .Where(assembly => assembly == choice.Assembly || assembly.GetReferencedAssemblies()
                .Any(name => name.Name == choice.Assembly.GetName().Name))
            .SelectMany(TypesOf)
            .Where(type => !type.IsAbstract && (type.IsSubclassOf(typeof(JsonConverter))
                || type.IsSubclassOf(typeof(JsonNamingPolicy))))
            .Select(type => Serializer(type, choice)).OfType<JsonTypeInfo>();

        private static IEnumerable<Type> TypesOf(Assembly assembly)
        {
            try
            {
                return assembly.GetTypes();
            }
            catch (ReflectionTypeLoadException e)
            {
                return e.Types.OfType<Type>();
            }
        }

        /// <summary>Returns null for a class that needs arguments, or cannot write every
        /// member.</summary>
        private static JsonTypeInfo? Serializer(Type type, Type choice)
        {
            try
            {
                type = type.IsGenericTypeDefinition ? type.MakeGenericType(choice) : type;
                if (!type.IsSubclassOf(typeof(JsonConverter<>).MakeGenericType(choice))
                    && !type.IsSubclassOf(typeof(JsonConverterFactory))
                    && !type.IsSubclassOf(typeof(JsonNamingPolicy)))
                {
                    return null;
                }
                object? made = Activator.CreateInstance(type, nonPublic: true);
                JsonConverter converter =
                    made as JsonConverter ?? new JsonStringEnumConverter((JsonNamingPolicy?)made);
                var options = new JsonSerializerOptions(JsonSerializerOptions.Default);
                options.Converters.Add(converter);
                JsonTypeInfo serializer = options.GetTypeInfo(choice);
                foreach (object member in Enum.GetValues(choice))
                {
                    JsonSerializer.SerializeToElement(member, serializer);
                }
                return serializer;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                // The class may have nothing to do with this enum, so it must not fail the query.
                return null;
            }
        }
    }
}
#endif

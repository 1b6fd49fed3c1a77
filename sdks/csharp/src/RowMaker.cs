using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Linq;
using System.Linq.Expressions;
using System.Reflection;

namespace Kimberlite.Client
{
    /// <summary>Converts rows to a type: the value of the only column, a tuple by the columns'
    /// order, or an object whose constructor parameters, properties or fields are named like the
    /// columns.</summary>
    internal static class RowMaker<T>
    {
        /// <summary>The maximum number of cached converters, one for each set of columns; beyond
        /// that, the cache is cleared.</summary>
        private const int MostKept = 1_000;

        private static readonly ConcurrentDictionary<string, Func<Cells, int, T>> Kept =
            new ConcurrentDictionary<string, Func<Cells, int, T>>();

        private static readonly Dictionary<Type, string> Getters = new Dictionary<Type, string>
        {
            [typeof(long)] = nameof(Cells.Int64),
            [typeof(int)] = nameof(Cells.Int32),
            [typeof(double)] = nameof(Cells.Double),
            [typeof(float)] = nameof(Cells.Single),
            [typeof(bool)] = nameof(Cells.Boolean),
            [typeof(string)] = nameof(Cells.String),
            [typeof(byte[])] = nameof(Cells.Bytes),
            [typeof(decimal)] = nameof(Cells.Decimal),
            [typeof(DateTimeOffset)] = nameof(Cells.Time),
            [typeof(DateTime)] = nameof(Cells.UtcTime),
            [typeof(TimeSpan)] = nameof(Cells.Duration),
#if NET8_0_OR_GREATER
            [typeof(DateOnly)] = nameof(Cells.Date),
            [typeof(TimeOnly)] = nameof(Cells.Clock),
#endif
            [typeof(Guid)] = nameof(Cells.Guid),
            [typeof(object)] = nameof(Cells.Value),
        };

        private static readonly ParameterExpression CellsParameter =
            Expression.Parameter(typeof(Cells));
        private static readonly ParameterExpression RowParameter =
            Expression.Parameter(typeof(int));

        internal static QueryResult<T> Rows(Cells cells)
        {
            string key = string.Join("\n", cells.Columns.Select(column => column.Name));
            if (!Kept.TryGetValue(key, out Func<Cells, int, T>? maker))
            {
                if (Kept.Count >= MostKept)
                {
                    Kept.Clear();
                }
                // Compiled once for each set of columns; where code generation is not possible,
                // .NET interprets it.
                maker = Expression.Lambda<Func<Cells, int, T>>(
                    Body(cells), CellsParameter, RowParameter).Compile();
                Kept[key] = maker;
            }
            return new QueryResult<T>(cells, maker);
        }

        private static Expression Body(Cells cells)
        {
            Type type = typeof(T);
            if (Getter(type) != null)
            {
                return cells.Columns.Count == 1
                    ? Value(type, 0, "the value")
                    : throw new InvalidArgumentException(
                        $"the result has {cells.Columns.Count} columns, but {type.Name} holds one");
            }
            bool tuple = type.IsGenericType && type.FullName!.StartsWith("System.ValueTuple`");
            ConstructorInfo? constructor = Constructor(type);
            ParameterInfo[] parameters = constructor?.GetParameters()
                ?? Array.Empty<ParameterInfo>();
            if (tuple && parameters.Length != cells.Columns.Count)
            {
                throw new InvalidArgumentException(
                    $"the result has {cells.Columns.Count} columns, but the tuple "
                    + $"{parameters.Length}");
            }
            List<MemberInfo> members = Members(type).ToList();
            if (parameters.Length == 0 && !members.Any(IsPubliclySettable))
            {
                throw new InvalidArgumentException(
                    $"{type.Name} is not a row type: it has no public constructor with parameters, "
                    + "and no property or field that can be set from outside");
            }
            // The constructor sets the members that are named like its parameters.
            members.RemoveAll(member => parameters.Any(one => Plain(one.Name!) == Plain(member.Name)
                && (one.Name == member.Name || !HasColumns(cells, one.Name!, member.Name))));
            string[] exact = parameters.Select(one => one.Name!)
                .Concat(members.Where(IsPubliclySettable).Select(one => one.Name)).ToArray();
            var owners = new Dictionary<int, string>();
            int Claim(string name, bool required)
            {
                int column = IndexOf(name, cells, exact, required);
                return column < 0 || owners.TryAdd(column, name)
                    ? column
                    : throw new InvalidArgumentException(
                        $"the column {cells.Columns[column].Name} matches both {owners[column]} "
                        + $"and {name} of {type.Name}; select a column for each with AS");
            }

            IEnumerable<Expression> values = parameters.Select((parameter, i) => Value(
                parameter.ParameterType,
                tuple ? i : Claim(parameter.Name!, required: true),
                parameter.Name!));
            NewExpression made =
                constructor == null ? Expression.New(type) : Expression.New(constructor, values);
            if (tuple)
            {
                return made;
            }
            bool complete = constructor != null && Has(constructor, "SetsRequiredMembersAttribute");
            var bindings = new List<MemberBinding>();
            foreach (MemberInfo member in members.OrderByDescending(IsPubliclySettable))
            {
                // A public member sets the restricted one of the same name.
                bool open = IsPubliclySettable(member);
                if (!open && owners.Values.Any(name => Plain(name) == Plain(member.Name)))
                {
                    continue;
                }
                bool required = (open && parameters.Length == 0)
                    || (!complete && Has(member, "RequiredMemberAttribute"));
                int column = Claim(member.Name, required);
                if (column >= 0)
                {
                    bindings.Add(Bind(member, column, cells));
                }
            }
            return Expression.MemberInit(made, bindings);
        }

        private static MemberBinding Bind(MemberInfo member, int column, Cells cells) =>
            Expression.Bind(member, Value(
                member switch
                {
                    PropertyInfo { CanWrite: true } property => property.PropertyType,
                    FieldInfo { IsInitOnly: false } field => field.FieldType,
                    _ => throw new InvalidArgumentException(
                        $"{member.Name} of {typeof(T).Name} is read-only, but the result has the "
                        + $"column {cells.Columns[column].Name}; add a setter or a constructor "
                        + "parameter"),
                },
                column,
                member.Name));

        private static bool HasColumns(Cells cells, params string[] names) =>
            names.All(name => cells.Columns.Any(column => column.Name == name));

        private static bool Has(MemberInfo member, string attribute) =>
            member.CustomAttributes.Any(one => one.AttributeType.Name == attribute);

        private static bool IsPubliclySettable(MemberInfo member) =>
            member is PropertyInfo { SetMethod: { IsPublic: true } }
                or FieldInfo { IsPublic: true, IsInitOnly: false };

        /// <summary>The members that hold a value: neither private nor computed.</summary>
        private static IEnumerable<MemberInfo> Members(Type type)
        {
            const BindingFlags Own = BindingFlags.Public | BindingFlags.Instance;
            IEnumerable<MemberInfo> stored = InstanceField.Of(type)
                .Where(field => field.Property is PropertyInfo property
                    ? property.GetMethod?.IsPrivate == false
                        && (property.CanWrite || field.Info.IsInitOnly)
                    : !field.Info.IsPrivate)
                .Select(field => field.Member);
            return type.GetProperties(Own)
                .Where(property => property.CanWrite && property.GetIndexParameters().Length == 0)
                .Concat(stored).GroupBy(member => member.Name).Select(same => same.First());
        }

        /// <summary>The constructor with the most parameters; null for a struct without
        /// one.</summary>
        private static ConstructorInfo? Constructor(Type type)
        {
            const BindingFlags Own = BindingFlags.Public | BindingFlags.Instance;
            ConstructorInfo? found = type.GetConstructors(Own)
                .OrderByDescending(constructor => constructor.GetParameters().Length)
                .FirstOrDefault();
            bool usable = !type.IsAbstract && !type.IsPrimitive && !type.IsEnum
                && (found != null || type.IsValueType);
            return usable
                ? found
                : throw new InvalidArgumentException(
                    $"{type.Name} is not a row type: it has no public constructor");
        }

        private static string Plain(string name) => InstanceField.Fold(name).ToLowerInvariant();

        /// <summary>The column for a property or parameter, or -1; <c>CreatedAt</c> also matches
        /// <c>created_at</c>, unless that is the exact name of a different one.</summary>
        private static int IndexOf(string name, Cells cells, string[] exact, bool required)
        {
            List<string> names = cells.Columns.Select(column => column.Name).ToList();
            Predicate<string> matches = names.Contains(name)
                ? column => column == name
                : column => Plain(column) == Plain(name) && !exact.Contains(column);
            int index = names.FindIndex(matches);
            return index != names.FindLastIndex(matches)
                ? throw Named(name, Cells.Twice(names[index]))
                : index >= 0 || !required
                ? index
                : throw new InvalidArgumentException(
                    $"{typeof(T).Name} has {name}, but there is no such column among "
                    + $"{string.Join(", ", names)}; rename one with AS");
        }

        private static InvalidArgumentException Named(string name, InvalidArgumentException e) =>
            new InvalidArgumentException($"{name} of {typeof(T).Name}: {e.Detail}");

        private static MethodInfo? Getter(Type type)
        {
            const BindingFlags Own = BindingFlags.NonPublic | BindingFlags.Instance;
            Type plain = Nullable.GetUnderlyingType(type) ?? type;
            return plain.IsEnum
                ? typeof(Cells).GetMethod(nameof(Cells.Choice), Own)!.MakeGenericMethod(plain)
                : Getters.TryGetValue(plain, out string? name)
                    ? typeof(Cells).GetMethod(name, Own)
                    : null;
        }

        private static Expression Value(Type type, int column, string name)
        {
            MethodInfo getter = Getter(type) ?? throw new InvalidArgumentException(
                $"{name} of {typeof(T).Name} is a {type.Name}; use long, int, double, float, "
                + "decimal, bool, DateTimeOffset, DateTime, TimeSpan, Guid, an enum, a nullable "
                + "type of these, string, byte[] or object");
            ConstantExpression index = Expression.Constant(column);
            Expression value = Expression.Call(CellsParameter, getter, RowParameter, index);
            if (type != typeof(T))
            {
                Func<InvalidArgumentException, Exception> named = e => Named(name, e);
                ParameterExpression error = Expression.Parameter(typeof(InvalidArgumentException));
                value = Expression.TryCatch(value, Expression.Catch(error, Expression.Throw(
                    Expression.Invoke(Expression.Constant(named), error), value.Type)));
            }
            if (Nullable.GetUnderlyingType(type) == null)
            {
                return value;
            }
            MethodInfo isNull = typeof(Cells).GetMethod(
                nameof(Cells.IsNull), BindingFlags.NonPublic | BindingFlags.Instance)!;
            return Expression.Condition(
                Expression.Call(CellsParameter, isNull, RowParameter, index),
                Expression.Constant(null, type),
                Expression.Convert(value, type));
        }
    }
}

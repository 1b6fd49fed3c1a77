using System.Threading.Tasks;
using Kimberlite.Client.Tests.Shapes;

namespace Kimberlite.Client.Tests
{
    /// <summary>A column that names a member reaches it unchanged, or the query fails.</summary>
    public sealed class RowMappingTests
    {
        private record WithProperties(long Id)
        {
            public string? Allergy { get; init; }

            public int Dose { get; set; } = -1;

            public string Label => $"{Id} {Allergy} {Dose}";
        }

        private class Entity
        {
            public long Id { get; private set; }
        }

        private sealed class Restricted : Entity
        {
            public string? Allergy { get; set; }

            internal int Dose { get; set; }
        }

        private sealed class TwoConstructors
        {
            public int Dose = -1;

            public TwoConstructors()
            {
            }

            public TwoConstructors(long id) => Id = 2 * id;

            public long Id { get; set; }
        }

        private sealed class GetOnly
        {
            public long Id { get; set; }

            public int Dose { get; }
        }

        private record Similar(int UserId, int User_Id);

        private static async Task<T> RowAsync<T>(string columns)
        {
            await using KimberliteClient client = await KimberliteClient.ConnectAsync("memory:");
            return (await client.QueryAsync<T>($"SELECT {columns}"))[0];
        }

        private static async Task FailsAsync<T>(string columns, string member, string column)
        {
            var error = await Check.ThrowsAsync<InvalidArgumentException>(
                () => RowAsync<T>(columns));
            Check.Contains(member, error.Detail);
            Check.Contains(column, error.Detail);
        }

        /// <summary>Members are set after the constructor, whatever their setter's
        /// access.</summary>
        [Test]
        public async Task SetsEveryNamedMember()
        {
            const string Columns = "7 AS id, 'nuts' AS allergy, 50 AS \"do-se\", 'x' AS label";
            Check.Equal("7 nuts 50", (await RowAsync<WithProperties>(Columns)).Label);
            Check.Equal("7  -1", (await RowAsync<WithProperties>("7 AS id")).Label);
            TwoConstructors two = await RowAsync<TwoConstructors>(Columns);
            Check.Equal((14L, 50), (two.Id, two.Dose));
            Restricted restricted = await RowAsync<Restricted>(Columns);
            Check.Equal((7L, "nuts", 50), (restricted.Id, restricted.Allergy, restricted.Dose));
            Check.Equal(7L, (await RowAsync<GetOnly>("7 AS id")).Id);
            Check.Equal(new Similar(1, 2), await RowAsync<Similar>("1 AS UserId, 2 AS userid"));
            Check.Equal(0.1f, (await RowAsync<Box<float>>("0.1 AS value")).Value);
            Check.Equal(null, (await RowAsync<Box<float?>>("NULL AS value")).Value);
        }

        /// <summary>An error names the member and the column.</summary>
        [Test]
        public async Task RejectsLoss()
        {
            await FailsAsync<GetOnly>("7 AS id, 50 AS dose", "Dose", "column dose");
            await FailsAsync<WithProperties>("7 AS id, 'x' AS dose", "Dose", "column dose");
            await FailsAsync<WithProperties>("7 AS id, 1 AS dose, 2 AS DOSE", "Dose", "dose");
            await FailsAsync<Similar>("1 AS userid", "User_Id", "column userid");
            await FailsAsync<Box<double>>("9007199254740993 AS value", "Value", "column value");
            await FailsAsync<Box<float>>("16777217 AS value", "Value", "column value");
            await FailsAsync<Box<float?>>("1e300 AS value", "Value", "column value");
            await FailsAsync<Box<decimal>>("1e-30 AS value", "Value", "column value");
            await FailsAsync<Box<Ward>>("'General,IntensiveCare' AS value", "Value", "value");
        }
    }
}

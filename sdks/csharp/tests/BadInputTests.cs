using System;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Invalid input to every public function of a client causes the right error, which
    /// names the field.</summary>
    public sealed class BadInputTests
    {
        private static readonly StreamId Nobody = new StreamId(4711);

        /// <summary>A call with invalid input, the expected error, and a part of its
        /// detail.</summary>
        private sealed class Row
        {
            internal Row(
                string name, Type error, string detail, Func<KimberliteClient, StreamId, Task> call)
            {
                Name = name;
                Error = error;
                Detail = detail;
                Call = call;
            }

            internal string Name { get; }

            internal Type Error { get; }

            internal string Detail { get; }

            internal Func<KimberliteClient, StreamId, Task> Call { get; }
        }

        private static Row Bad<T>(
            string name, string detail, Func<KimberliteClient, StreamId, Task> call)
            where T : KimberliteException =>
            new Row(name, typeof(T), detail, call);

        private static readonly Row[] Rows =
        {
            Bad<InvalidArgumentException>("ConnectAsync", "TenantId is -1",
                (c, s) => KimberliteClient.ConnectAsync(
                    new KimberliteOptions("memory:") { TenantId = -1 })),
            Bad<InvalidArgumentException>("ConnectAsync", "addresses[0] is null",
                (c, s) => KimberliteClient.ConnectAsync((string)null!)),
            Bad<InvalidArgumentException>("ConnectAsync", "options is null",
                (c, s) => KimberliteClient.ConnectAsync((KimberliteOptions)null!)),
            Bad<InvalidArgumentException>("ConnectAsync", "address",
                (c, s) => KimberliteClient.ConnectAsync(new KimberliteOptions())),
            Bad<InvalidArgumentException>("ConnectAsync", "pool_connections",
                (c, s) => KimberliteClient.ConnectAsync(
                    new KimberliteOptions("memory:") { PoolConnections = 0 })),
            Bad<InvalidUtf8Exception>("CreateStreamAsync", "name has a lone surrogate at index 1",
                (c, s) => c.CreateStreamAsync("a\ud800b", DataClass.Phi)),
            Bad<InvalidDataClassException>("CreateStreamAsync", "",
                (c, s) => c.CreateStreamAsync("x", (DataClass)256)),
            Bad<InvalidArgumentException>("AppendNamedAsync", "name is null",
                (c, s) => c.AppendNamedAsync(null!, "x")),
            Bad<InvalidArgumentException>("SubscribeNamedAsync", "name is empty",
                (c, s) => c.SubscribeNamedAsync("")),
            Bad<InvalidArgumentException>("ConsumeAsync", "handler is null",
                (c, s) => c.ConsumeAsync("g", null!)),
            Bad<InvalidArgumentException>("ConsumeBatchesAsync", "handler is null",
                (c, s) => c.ConsumeBatchesAsync("g", null!)),
            Bad<InvalidArgumentException>("ReadNamedAsync", "name is empty",
                (c, s) => c.ReadNamedAsync("")),
            Bad<StreamNotFoundException>("ReadAllNamedAsync", "",
                (c, s) => AllAsync(c.ReadAllNamedAsync("missing"))),
            Bad<LimitExceededException>("ReadPagesNamedAsync", "stream name",
                (c, s) => AllAsync(c.ReadPagesNamedAsync(new string('x', 256)))),
            Bad<InvalidArgumentException>("GetStreamAsync", "name is null",
                (c, s) => c.GetStreamAsync((string)null!)),
            Bad<StreamNotFoundException>(
                "GetStreamAsync", "4711", (c, s) => c.GetStreamAsync(Nobody)),
            Bad<InvalidArgumentException>("AppendAsync", "events[1] is null",
                (c, s) => c.AppendAsync(s, new[] { new byte[1], null! })),
            Bad<InvalidArgumentException>("AppendAsync", "events[0] is null",
                (c, s) => c.AppendAsync(s, new string[] { null! })),
            Bad<InvalidArgumentException>("AppendAsync", "events is null",
                (c, s) => c.AppendAsync(s, (string)null!)),
            Bad<InvalidArgumentException>("AppendAsync", "event",
                (c, s) => c.AppendAsync(s, new string[0])),
            Bad<LimitExceededException>("AppendAsync", $"{Limits.EventBytes}",
                (c, s) => c.AppendAsync(s, new byte[Limits.EventBytes + 1])),
            Bad<LimitExceededException>("AppendAsync", $"{Limits.BatchBytes}",
                (c, s) => c.AppendAsync(s, Enumerable.Repeat(new byte[1 << 23], 300).ToArray())),
            Bad<InvalidArgumentException>("AppendWithAsync", "expectedOffset",
                (c, s) => c.AppendWithAsync(s, "x", new() { ExpectedOffset = -1 })),
            Bad<InvalidArgumentException>("AppendWithAsync", "",
                (c, s) => c.AppendWithAsync(s, "x", new() { Key = default(AppendKey) })),
            Bad<InvalidArgumentException>("AppendWithAsync", "expectedOffset",
                (c, s) => c.AppendWithAsync(
                    s, "x", new() { Key = default(AppendKey), ExpectedOffset = -1 })),
            Bad<OffsetOutOfRangeException>("ReadAsync", "", (c, s) => c.ReadAsync(s, 1)),
            Bad<InvalidArgumentException>("ReadAsync", "max_events",
                (c, s) => c.ReadAsync(s, 0, 0)),
            Bad<InvalidArgumentException>("ReadAsync", "maxEvents is -1",
                (c, s) => c.ReadAsync(s, 0, -1)),
            Bad<StreamNotFoundException>("ReadAllAsync", "4711",
                (c, s) => AllAsync(c.ReadAllAsync(Nobody))),
            Bad<InvalidArgumentException>("ReadPagesAsync", "events",
                (c, s) => AllAsync(c.ReadPagesAsync(s, 0, 0))),
            Bad<InvalidArgumentException>("ForEachPageAsync", "body",
                (c, s) => c.ForEachPageAsync(s, null!)),
            Bad<InvalidArgumentException>("ForEachPageAsync", "async",
                (c, s) => c.ForEachPageAsync(s, async page => await Task.Yield())),
            Bad<OffsetOutOfRangeException>("SubscribeAsync", "9", (c, s) => c.SubscribeAsync(s, 9)),
            Bad<InvalidArgumentException>("ActingFor", "user is null",
                (c, s) => Task.FromResult(c.ActingFor(null!))),
            Bad<InvalidArgumentException>("TransactAsync", "appends is null",
                (c, s) => c.TransactAsync(null!)),
            Bad<InvalidArgumentException>("TransactAsync", "events is null",
                (c, s) => c.TransactAsync(new StreamAppend[1])),
            Bad<InvalidArgumentException>("TransactAsync", "appends[0].ExpectedOffset is -1",
                (c, s) => c.TransactAsync(new[] { new StreamAppend(s, "x", -1) })),
            Bad<InvalidArgumentException>("TransactAsync", "unchanged[0].Offset is -1",
                (c, s) => c.TransactAsync(
                    new[] { new StreamAppend(s, "x") }, new[] { new StreamOffset(Nobody, -1) })),
            Bad<InvalidArgumentException>("TransactWithAsync", "key.ProducerId is 0",
                (c, s) => c.TransactWithAsync(
                    new[] { new StreamAppend(s, "x") }, new() { Key = default(AppendKey) })),
            Bad<InvalidArgumentException>("ReadPagesWithAsync", "fromOffset is -1",
                (c, s) => AllAsync(c.ReadPagesWithAsync(
                    s, new() { Filter = EventFilter.All, FromOffset = -1 }))),
            Bad<InvalidArgumentException>("ForEachPageWithAsync", "body",
                (c, s) => c.ForEachPageWithAsync(s, new() { Filter = EventFilter.All }, null!)),
            Bad<InvalidArgumentException>("SubscribeWithAsync", "prefix",
                (c, s) => c.SubscribeWithAsync(
                    s, new() { Filter = EventFilter.All.WithPrefix("s") })),
            Bad<InvalidArgumentException>("FollowAsync", "filter is null",
                (c, s) => c.FollowAsync((EventFilter)null!)),
            Bad<InvalidArgumentException>("FollowAsync", "types is empty",
                (c, s) => c.FollowAsync(EventFilter.All.WithTypes())),
            Bad<InvalidArgumentException>("FollowAsync", "subjects is empty",
                (c, s) => c.FollowAsync(EventFilter.All.WithSubjects(new List<string>()))),
            Bad<InvalidArgumentException>("FollowAsync", "subjects is null",
                (c, s) => c.FollowAsync(EventFilter.All.WithSubjects((string[])null!))),
            Bad<InvalidArgumentException>("FollowAsync", "subjects[1] is null",
                (c, s) => c.FollowAsync(EventFilter.All.WithSubjects("a", null!))),
            Bad<InvalidArgumentException>("FollowAsync", "dataClasses is empty",
                (c, s) => c.FollowAsync(EventFilter.All.WithDataClasses())),
            Bad<InvalidDataClassException>("FollowAsync", "32",
                (c, s) => c.FollowAsync(EventFilter.All.WithDataClasses((DataClass)32))),
            Bad<InvalidArgumentException>("FollowAsync", "position is -1",
                (c, s) => c.FollowAsync(from: Place.Before(-1))),
            Bad<InvalidArgumentException>("OpenReaderAsync", "starts at a position",
                (c, s) => c.OpenReaderAsync("r", from: new Place(1, s, 1))),
            Bad<InvalidArgumentException>("AppendWithAsync", "subjects[0] is null",
                (c, s) => c.AppendWithAsync(
                    s, "x", new AppendOptions { Conditions = new SubjectCondition[1] })),
            Bad<InvalidArgumentException>("TransactWithAsync", "offset",
                (c, s) => c.TransactWithAsync(
                    new[] { new StreamAppend(s, "x") }, new AppendOptions { ExpectedOffset = 0 })),
            Bad<InvalidArgumentException>("CreateStreamWithAsync", "name is null",
                (c, s) => c.CreateStreamWithAsync(null!, DataClass.Phi, null)),
            Bad<InvalidArgumentException>("ReadWithAsync", "backwards",
                (c, s) => c.ReadWithAsync(s, new ReadOptions { BeforeOffset = 0 })),
            Bad<InvalidArgumentException>("ReadAllWithAsync", "beforeOffset is -1",
                (c, s) => AllAsync(c.ReadAllWithAsync(s, new ReadOptions { BeforeOffset = -1 }))),
            Bad<InvalidArgumentException>("ReadPagesWithAsync", "maxBytes is -1",
                (c, s) => AllAsync(c.ReadPagesWithAsync(s, new ReadOptions { MaxBytes = -1 }))),
            Bad<InvalidArgumentException>("ForEachPageWithAsync", "body",
                (c, s) => c.ForEachPageWithAsync(s, null, null!)),
            Bad<InvalidArgumentException>("SubscribeWithAsync", "From",
                (c, s) => c.SubscribeWithAsync(s, new SubscribeOptions { From = Place.Now })),
            Bad<InvalidArgumentException>("FollowWithAsync", "FromOffset",
                (c, s) => c.FollowWithAsync(new SubscribeOptions { FromOffset = 1 })),
            Bad<InvalidArgumentException>("FollowAsync", "Position is -2",
                (c, s) => c.FollowAsync(
                    from: System.Text.Json.JsonSerializer.Deserialize<Place>("{\"Position\":-2}"))),
            Bad<InvalidArgumentException>("OpenReaderWithAsync", "name is null",
                (c, s) => c.OpenReaderWithAsync(null!, null)),
            Bad<InvalidArgumentException>("OpenReaderWithAsync", "name",
                (c, s) => c.OpenReaderWithAsync("", null)),
            Bad<InvalidArgumentException>("DeleteReaderAsync", "name is null",
                (c, s) => c.DeleteReaderAsync(null!)),
            Bad<InvalidArgumentException>("QueryAsync", "parameters[0] is a System.Char",
                (c, s) => c.QueryAsync("SELECT ?", new object[] { 'x' })),
            Bad<QuerySyntaxException>("QueryAsync", "", (c, s) => c.QueryAsync("SELCT")),
            Bad<InvalidArgumentException>("QueryAtAsync", "",
                (c, s) => c.QueryAtAsync(At.Time(DateTimeOffset.MaxValue), "SELECT 1")),
            Bad<InvalidArgumentException>("QueryCursorAsync", "sql is null",
                (c, s) => c.QueryCursorAsync(null!)),
            Bad<StreamNotFoundException>("VerifyAsync", "4711", (c, s) => c.VerifyAsync(Nobody)),
            Bad<StreamNotFoundException>("VerifyLocallyAsync", "4711",
                (c, s) => c.VerifyLocallyAsync(Nobody)),
            Bad<InvalidArgumentException>("CreateTenantAsync", "timeout",
                (c, s) => c.WithTimeout(TimeSpan.MaxValue).CreateTenantAsync(1)),
            Bad<TenantNotFoundException>("DeleteTenantAsync", "4711",
                (c, s) => c.DeleteTenantAsync(4711)),
            Bad<InvalidArgumentException>("WithTimeout", "timeout",
                (c, s) => Task.FromResult(c.WithTimeout(TimeSpan.Zero))),
            Bad<InvalidArgumentException>("WithMinPosition", "position is -1",
                (c, s) => Task.FromResult(c.WithMinPosition(-1))),
            // A position that is never reached, with a short deadline.
            Bad<TimedOutException>("WithMinPosition", "",
                (c, s) => c.WithMinPosition(long.MaxValue).WithTimeout(TimeSpan.FromTicks(1))
                    .ReadAsync(s)),
        };

        private static async Task AllAsync<T>(IAsyncEnumerable<T> all)
        {
            await foreach (T one in all)
            {
                _ = one;
            }
        }

        /// <summary>Functions without arguments that could be invalid.</summary>
        private static readonly string[] Harmless =
        {
            "ListStreamsAsync", "ListTenantsAsync", "OpenProducerAsync", "WithStaleReads",
            "ListReadersAsync", "CloseAsync", "DisposeAsync", "Dispose",
        };

        /// <summary>Each row causes the expected error.</summary>
        [Test]
        public async Task EachIsRefused()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            foreach (Row row in Rows)
            {
                var error = await Check.ThrowsAsync<KimberliteException>(
                    async () => await row.Call(client, stream));
                Check.True(
                    error.GetType() == row.Error, $"{row.Name}: {row.Error} is not {error}");
                Check.Contains(row.Detail, error.Detail);
            }
            Check.Equal(0L, (await client.GetStreamAsync(stream)).NextOffset);
        }

        /// <summary>Every public function has a row, and fails on a closed client.</summary>
        [Test]
        public async Task NoneIsForgotten()
        {
            IEnumerable<string> functions = typeof(KimberliteClient)
                .GetMethods(BindingFlags.Public | BindingFlags.Static | BindingFlags.Instance
                    | BindingFlags.DeclaredOnly)
                .Where(method => !method.IsSpecialName)
                .Select(method => method.Name)
                .Except(Scenarios.ScenarioDriver.AdminMethods);
            Check.Same(
                functions.Distinct().OrderBy(name => name),
                Rows.Select(row => row.Name).Concat(Harmless).Distinct().OrderBy(name => name));
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            client.Dispose();
            client.Dispose();
            await client.DisposeAsync();
            await Check.ThrowsAsync<ClosedException>(() => client.ReadAsync(stream));
            await Check.ThrowsAsync<ClosedException>(() => client.AppendAsync(stream, "x"));
            await Check.ThrowsAsync<ClosedException>(() => client.ListStreamsAsync());
            await Check.ThrowsAsync<ClosedException>(() => client.QueryAsync("SELECT 1"));
            await Check.ThrowsAsync<ClosedException>(() => AllAsync(client.ReadPagesAsync(stream)));
        }

        /// <summary>An error has a number, name, detail and value; programs can create one for
        /// their tests.</summary>
        [Test]
        public async Task ErrorsExplainWhatToDo()
        {
            (KimberliteClient client, StreamId stream) = await ClientTests.OpenAsync();
            await using var _ = client;
            var error = await Check.ThrowsAsync<OffsetMismatchException>(
                () => client.AppendWithAsync(stream, "x", new() { ExpectedOffset = 5 }));
            Check.Equal(16, error.Code);
            Check.Equal("OFFSET_MISMATCH", error.ErrorName);
            var page = ".github.io/kimberlite/errors/OFFSET_MISMATCH.html";
            Check.True(error.HelpLink!.EndsWith(page), error.HelpLink);
            Check.Equal(0L, error.Value);
            Check.True(!error.Retryable && error.AppendKey == null, "it is not retryable");
            Check.True(error.Message.StartsWith("OFFSET_MISMATCH (16): "), error.Message);
            Check.True(new OverloadedException("for a test").Retryable, "OVERLOADED is retryable");
        }

        /// <summary>An unknown error from a newer version keeps its number and text.</summary>
        [Test]
        public Task UnknownErrorsKeepTheirNumber()
        {
            KimberliteException error = Failures.Exception(Failure.Of(4711, true, "new"));
            Check.Equal(typeof(UnknownException), error.GetType());
            Check.Equal((4711, "new", true), (error.Code, error.Detail, error.Retryable));
            return Task.CompletedTask;
        }
    }
}

using System;
using System.Collections.Generic;
using System.Threading.Tasks;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
// cut-begin aliases
using Kimberlite.Client;
using Microsoft.Extensions.Logging;
using KimberliteLogLevel = Kimberlite.Client.LogLevel;
using LogLevel = Microsoft.Extensions.Logging.LogLevel;
// cut-end

/// <summary>Configuration, dependency injection and logging, as in any .NET host. The
/// directory web has a complete ASP.NET Core application.</summary>
internal static class Hosting
{
    private static void Register(IServiceCollection services, IConfiguration configuration)
    {
        services.Configure<KimberliteOptions>(configuration.GetSection("Kimberlite"));
        services.AddSingleton(provider =>
        {
            var options = provider.GetRequiredService<IOptions<KimberliteOptions>>();
            return KimberliteClient.ConnectAsync(options.Value).GetAwaiter().GetResult();
        });
    }

    private static void ForwardLog(ILogger logger)
    {
        // cut-begin log
        KimberliteLog.SetCallback(line => logger.Log(
            line.Level switch
            {
                KimberliteLogLevel.Error => LogLevel.Error,
                KimberliteLogLevel.Warn => LogLevel.Warning,
                _ => LogLevel.Information,
            },
            "{Target}: {Message}", line.Target, line.Message));
        // cut-end
    }

    private static async Task Main(string[] arguments)
    {
        var settings = new Dictionary<string, string?>
        {
            ["Kimberlite:Addresses:0"] = "memory:",
            ["Kimberlite:TenantId"] = "7",
            ["Kimberlite:Timeout"] = "00:01:00",
        };
        IServiceCollection services = new ServiceCollection().AddLogging();
        Register(services, new ConfigurationBuilder().AddInMemoryCollection(settings).Build());
        await using ServiceProvider provider = services.BuildServiceProvider();
        ForwardLog(provider.GetRequiredService<ILogger<KimberliteClient>>());
        await provider.GetRequiredService<KimberliteClient>().ListStreamsAsync();
        KimberliteOptions bound = provider.GetRequiredService<IOptions<KimberliteOptions>>().Value;
        Console.WriteLine($"connected as tenant {bound.TenantId}, timeout {bound.Timeout}");
    }
}

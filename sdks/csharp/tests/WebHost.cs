using System;
using System.Diagnostics;
using System.IO;
using System.Net;
using System.Net.Http;
using System.Net.Http.Json;
using System.Net.Sockets;
using System.Text;
using System.Threading.Tasks;

namespace Kimberlite.Client.Tests
{
    /// <summary>Tests the example for ASP.NET Core, which needs that framework's runtime.</summary>
    internal static class WebHost
    {
        /// <summary>The application starts before its database, and finishes a running request
        /// after SIGTERM.</summary>
        internal static async Task<int> TestAsync(string application, string server)
        {
            string folder = Directory.CreateTempSubdirectory("kimberlite-").FullName;
            var reserved = new TcpListener(IPAddress.Loopback, 0);
            reserved.Start();
            string address = $"{reserved.LocalEndpoint}";
            reserved.Stop();
            using Process web = Process.Start(new ProcessStartInfo(Programs.Dotnet, new[]
            {
                application, "--urls=http://127.0.0.1:0", $"--Kimberlite:Addresses:0={address}",
                "--Kimberlite:TenantId=1", "--Kimberlite:AuthToken=secret",
                "--Kimberlite:Timeout=00:00:02",
            })
            { RedirectStandardOutput = true, WorkingDirectory = folder })!;
            Process? database = null;
            try
            {
                Uri url = await ListeningAsync(web);
                Task<string> log = web.StandardOutput.ReadToEndAsync();
                using var http = new HttpClient(new HttpClientHandler { UseProxy = false });
                async Task<HttpStatusCode> Post() =>
                    (await http.PostAsJsonAsync(new Uri(url, "visits"), new { })).StatusCode;
                Check.Equal(HttpStatusCode.ServiceUnavailable, await Post());

                database = Process.Start(server, new[]
                {
                    $"--listen={address}", $"--data-dir={folder}/data", "--dev-token=secret",
                });
                await Check.EventuallyAsync(
                    "a request succeeds", async () => await Post() == HttpStatusCode.OK);
                await TerminateDuringRequestAsync(web, url.Port);
                await Check.EventuallyAsync("the application exits", () => web.HasExited);
                Check.True(web.ExitCode == 0, $"the exit code is {web.ExitCode}: {await log}");
            }
            finally
            {
                web.Kill();
                database?.Kill();
                database?.WaitForExit();
                Directory.Delete(folder, true);
            }
            Console.WriteLine("1 passed, 0 failed");
            return 0;
        }

        private static async Task<Uri> ListeningAsync(Process web)
        {
            while (await web.StandardOutput.ReadLineAsync() is string line)
            {
                if (line.Split("Now listening on: ") is { Length: 2 } parts)
                {
                    return new Uri(parts[1]);
                }
            }
            throw new Exception("the application did not start");
        }

        private static async Task TerminateDuringRequestAsync(Process web, int port)
        {
            using var running = new TcpClient("127.0.0.1", port);
            using var responses = new StreamReader(running.GetStream());
            running.Client.Send(Encoding.ASCII.GetBytes(
                "POST /visits HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
                + "Content-Length: 20000\r\nExpect: 100-continue\r\n\r\n"));
            // This status shows that the handler is waiting for the body.
            Check.Equal("HTTP/1.1 100 Continue", await responses.ReadLineAsync());
            // Kestrel aborts a slow body, and these bytes keep the average rate high.
            running.Client.Send(Encoding.ASCII.GetBytes("{".PadLeft(19_999)));
            await Programs.RunAsync("/bin/sh", null, null, "-c", $"kill -TERM {web.Id}");
            await Check.EventuallyAsync("the listener closes", () => !IsListening(port));
            running.Client.Send(Encoding.ASCII.GetBytes("}"));
            Check.Contains("HTTP/1.1 200 OK", await responses.ReadToEndAsync());
        }

        private static bool IsListening(int port)
        {
            try
            {
                new TcpClient("127.0.0.1", port).Dispose();
                return true;
            }
            catch (SocketException)
            {
                return false;
            }
        }
    }
}

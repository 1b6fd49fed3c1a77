package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import static java.nio.charset.StandardCharsets.UTF_8;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.Socket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** Runs the quickstart's Spring Boot application as a process. */
class SpringBootHostTest {
    private static final String PATH = "/patients/7/visits";
    private static final String VISIT = "{\"reason\":\"check-up\"}";
    private static final int TERMINATED = 128 + 15;

    @TempDir private Path folder;
    private Process application;
    private int port;

    private String log() throws IOException {
        return Files.readString(folder.resolve("log"));
    }

    private void awaitLog(String text) throws Exception {
        while (!log().contains(text)) {
            assertFalse(application.waitFor(20, TimeUnit.MILLISECONDS), log());
        }
    }

    private String send(String method, String body) throws Exception {
        var request =
                HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + port + PATH))
                        .header("Content-Type", "application/json")
                        .method(method, HttpRequest.BodyPublishers.ofString(body))
                        .build();
        var response =
                HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString());
        return response.statusCode() + " " + response.body();
    }

    /** It starts without its database, works once that is up, and finishes requests on SIGTERM. */
    @Test
    void startsServesAndStops() throws Exception {
        int database = TestServer.freePort();
        port = TestServer.freePort();
        List<String> command =
                Programs.java(
                        "clinic.Clinic",
                        "--server.address=127.0.0.1",
                        "--server.port=" + port,
                        "--kimberlite.address=127.0.0.1:" + database,
                        "--kimberlite.token=" + TestServer.TOKEN,
                        "--logging.level.org.springframework.web.servlet.DispatcherServlet=debug",
                        "--logging.level.org.springframework.beans.factory.support=trace");
        application =
                new ProcessBuilder(command)
                        .redirectErrorStream(true)
                        .redirectOutput(folder.resolve("log").toFile())
                        .start();
        try {
            awaitLog("Started Clinic");
            assertEquals("503 The database is unavailable.", send("POST", VISIT));
            try (TestServer server = new TestServer(folder, database);
                    KimberliteClient client = server.connect()) {
                assertEquals("200 0", send("POST", VISIT));
                assertEquals("200 [{\"id\":0,\"reason\":\"check-up\"}]", send("GET", ""));
                terminateDuringRequest();
                assertEquals(TERMINATED, application.waitFor(), log());
                assertEquals(2, client.read("visits").size());
            }
            assertTrue(
                    log().matches("(?s).*Graceful shutdown complete.*close\\(\\).*'kimberlite'.*"),
                    log());
            assertFalse(log().contains(" ERROR "), log());
        } finally {
            application.destroyForcibly();
        }
    }

    /** The request's body arrives only after the shutdown has begun. */
    private void terminateDuringRequest() throws Exception {
        try (Socket socket = new Socket(InetAddress.getLoopbackAddress(), port)) {
            String head =
                    "POST %s?last HTTP/1.1\r\nHost: localhost\r\n"
                            + "Content-Type: application/json\r\nContent-Length: %d\r\n\r\n";
            socket.getOutputStream().write(head.formatted(PATH, VISIT.length()).getBytes(UTF_8));
            awaitLog(PATH + "?last");
            application.destroy();
            awaitLog("Commencing graceful shutdown");
            socket.getOutputStream().write(VISIT.getBytes(UTF_8));
            var response =
                    new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
            assertEquals("HTTP/1.1 200", response.readLine().strip());
        }
    }

    /**
     * Each version of Spring Boot brings one Jackson, which the other tests therefore use alone.
     */
    @Test
    void hasOneJackson() {
        assertThrows(ClassNotFoundException.class, () -> Class.forName(Mappers.ABSENT));
    }
}

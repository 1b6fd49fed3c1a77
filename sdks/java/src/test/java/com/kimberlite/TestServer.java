package com.kimberlite;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;

/** A server process on the loopback interface, which a test can suspend or kill. */
final class TestServer implements AutoCloseable {
    static final String TOKEN = "the-token-of-the-java-tests";

    private final Process process;
    private final String address;

    TestServer(Path directory) throws IOException, InterruptedException {
        this(directory, 0);
    }

    TestServer(Path directory, int listenPort) throws IOException, InterruptedException {
        Path port = directory.resolve("port");
        process =
                new ProcessBuilder(
                                System.getProperty("kimberlite.server"),
                                "--listen=127.0.0.1:" + listenPort,
                                "--dev-token=" + TOKEN,
                                "--port-file=" + port,
                                "--data-dir=" + directory.resolve("data"))
                        .redirectErrorStream(true)
                        .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                        .start();
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(2);
        while (!Files.exists(port) || Files.readString(port).isBlank()) {
            if (process.waitFor(10, TimeUnit.MILLISECONDS)) {
                throw new IOException("the server exited with " + process.exitValue());
            }
            if (System.nanoTime() - deadline > 0) {
                process.destroyForcibly();
                throw new IOException("the server did not start within two minutes");
            }
        }
        address = "127.0.0.1:" + Files.readString(port).strip();
    }

    /** Returns a port for a server that starts later. */
    static int freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return socket.getLocalPort();
        }
    }

    KimberliteClient connect() {
        return KimberliteClient.builder().addresses(address).authToken(TOKEN).connect();
    }

    int port() {
        return Integer.parseInt(address.substring(address.indexOf(':') + 1));
    }

    String jdbcUrl() {
        return "jdbc:kimberlite://" + address;
    }

    /** Sends a signal, such as STOP. */
    void signal(String name) throws IOException, InterruptedException {
        new ProcessBuilder("sh", "-c", "kill -" + name + " " + process.pid()).start().waitFor();
    }

    @Override
    public void close() {
        process.destroyForcibly().onExit().join();
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.UUID;
import java.util.stream.Stream;

/** A PostgreSQL server on the loopback interface. */
final class TestPostgres {
    static final String USER = "tests";

    /** PostgreSQL refuses to run as root. */
    private static final boolean IS_ROOT = "root".equals(System.getProperty("user.name"));

    final String password = UUID.randomUUID().toString();
    private final Path directory;
    private final int port;

    TestPostgres(Path directory) throws Exception {
        this.directory = directory;
        Path secret = Files.writeString(directory.resolve("password"), password);
        if (IS_ROOT) {
            var users = directory.getFileSystem().getUserPrincipalLookupService();
            Files.setOwner(directory, users.lookupPrincipalByName("nobody"));
            Files.setOwner(secret, users.lookupPrincipalByName("nobody"));
        }
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            port = free.getLocalPort();
        }
        run(
                "initdb",
                "--username=" + USER,
                "--pwfile=password",
                "--auth=scram-sha-256",
                "--no-sync",
                "--no-locale",
                "-EUTF8");
        String options = "-h 127.0.0.1 -c unix_socket_directories= -c fsync=off -p " + port;
        run("pg_ctl", "start", "--log=log", "--options=" + options);
    }

    /** Debian keeps the server's programs out of the search path. */
    private static String program(String name) throws IOException {
        Path debian = Path.of("/usr/lib/postgresql");
        try (Stream<Path> versions = Files.exists(debian) ? Files.list(debian) : Stream.empty()) {
            return versions.map(version -> version.resolve("bin").resolve(name))
                    .filter(Files::exists)
                    .map(Path::toString)
                    .max(Comparator.naturalOrder())
                    .orElse(name);
        }
    }

    private void run(String name, String... arguments) throws Exception {
        List<String> command = new ArrayList<>();
        if (IS_ROOT) {
            command.addAll(List.of("runuser", "-u", "nobody", "--"));
        }
        command.addAll(List.of(program(name), "--pgdata=data"));
        command.addAll(List.of(arguments));
        Programs.Output output = Programs.run(command, directory);
        assertEquals(0, output.exitCode(), output.text());
    }

    String jdbcUrl() {
        return "jdbc:postgresql://127.0.0.1:" + port + "/postgres";
    }

    /** Stops the server at once, if it is running. */
    void stop() throws Exception {
        if (Files.exists(directory.resolve("data/postmaster.pid"))) {
            run("pg_ctl", "stop", "--mode=immediate");
        }
    }
}

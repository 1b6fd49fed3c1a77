package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

import javax.tools.ToolProvider;

/** The programs in examples/java run as they are, and print what they should. */
class ExamplesTest {
    private static final Path EXAMPLES =
            Path.of("../../examples/java").toAbsolutePath().normalize();

    @TempDir private static Path classes;

    /** Compiles all of them once; running a single source file would compile it at each start. */
    @BeforeAll
    static void compile() throws Exception {
        List<String> arguments = new ArrayList<>();
        arguments.addAll(List.of("-Xlint:all", "-Werror", "--release", "25", "-proc:none"));
        arguments.addAll(List.of("-encoding", "UTF-8", "-d", classes.toString()));
        arguments.addAll(List.of("-cp", System.getProperty("java.class.path")));
        try (Stream<Path> sources = Files.list(EXAMPLES)) {
            // The directory spring has its own dependencies; see ../hosts.
            sources.filter(Files::isRegularFile).map(Path::toString).forEach(arguments::add);
        }
        int failed =
                ToolProvider.getSystemJavaCompiler()
                        .run(null, null, null, arguments.toArray(String[]::new));
        assertEquals(0, failed);
    }

    private static String run(String name, String address, Path folder) throws Exception {
        List<String> command = Programs.java(name);
        int path = command.indexOf("-cp") + 1;
        command.set(path, classes + File.pathSeparator + command.get(path));
        if (!address.isEmpty()) {
            command.add(address);
        }
        Programs.Output output = Programs.run(command, folder);
        assertEquals(0, output.exitCode(), output.text());
        return output.text();
    }

    /** The program succeeds and prints the expected line. */
    @ParameterizedTest
    @CsvSource(
            delimiter = '|',
            value = {
                "Quickstart | verify: valid=true, 3 events",
                "QuickstartAsync | 100",
                "Tracing | same trace: true",
                "Jdbc | 2 visits now, 1 then",
                "Crud | history: 5 events",
                "Attributes | about patient/7: 0 visit.created",
                "Transactions | the address is taken",
                "ReadModels | balances: {account-1=70, account-2=30}",
                "Consumers | caught up after 2 events",
                "Service | rows: 4, total: 140, parked: 1",
                "Cluster | connected: 0 streams",
                "AuditTrail | heads equal=true",
                "LiveSubscription | 10 readings, none missed",
                "MultiTenant | south: STREAM_NOT_FOUND",
                "ConnectionPooling | 100 appends from 8 threads",
                "CompliancePatterns | every pattern held",
                "Troubleshooting | every error was understood",
            })
    void programs(String name, String expected, @TempDir Path folder) throws Exception {
        String text = run(name, "", folder);
        assertTrue(text.contains(expected), text);
    }

    /** The erasure needs permission, and keeps the event that a policy protects. */
    @Test
    void governance(@TempDir Path folder) throws Exception {
        for (String name : List.of("sign.key", "sign.pub")) {
            Files.copy(Path.of("../../test-fixtures/proofs", name), folder.resolve(name));
        }
        List<String> expected =
                List.of(
                        "proven: visits patient/7",
                        "denied: ask an administrator",
                        "1 erased, 1 kept",
                        "removed from every member");
        String text = run("Governance", "", folder);
        assertTrue(text.lines().toList().containsAll(expected), text);
    }

    /** A second run on the same database succeeds and adds to its data. */
    @ParameterizedTest
    @CsvSource(
            delimiter = '|',
            value = {
                "Readme | '' | 1 fracture | 3 fracture",
                "Quickstart | embedded:data | 3 events | 6 events",
            })
    void runAgain(String name, String address, String first, String second, @TempDir Path folder)
            throws Exception {
        String text = run(name, address, folder);
        assertTrue(text.contains(first), text);
        text = run(name, address, folder);
        assertTrue(text.contains(second), text);
    }
}

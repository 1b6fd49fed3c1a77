package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/** Starts programs in separate virtual machines. */
final class Programs {
    /** KIMBERLITE_LEAKS=full makes twenty times as many calls. */
    private static final int PATIENCE_S = System.getenv("KIMBERLITE_LEAKS") == null ? 240 : 3_000;

    /** Whether this is the long run, with full sizes and default JVM options. */
    static final boolean LONG = "1".equals(System.getenv("KIMBERLITE_LONG"));

    private Programs() {}

    /** The output of a program, including errors. */
    record Output(int exitCode, String text) {}

    /** Returns the command that starts this virtual machine with arguments. */
    static List<String> java(String... arguments) {
        List<String> command = new ArrayList<>();
        command.add(Path.of(System.getProperty("java.home"), "bin", "java").toString());
        // Without this option, the JVM prints a warning when the library is loaded.
        command.add("--enable-native-access=ALL-UNNAMED");
        if (!LONG) {
            command.addAll(List.of("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
        }
        command.add("-cp");
        command.add(System.getProperty("java.class.path"));
        command.addAll(Arrays.asList(arguments));
        return command;
    }

    static Output run(List<String> command, Path folder) throws IOException, InterruptedException {
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
        builder.environment().remove("JAVA_TOOL_OPTIONS");
        if (folder != null) {
            builder.directory(folder.toFile());
        }
        Process process = builder.start();
        process.getOutputStream().close();
        // Reading the output would block if the program did not end.
        AtomicBoolean timedOut = new AtomicBoolean();
        Runnable stop =
                () -> {
                    timedOut.set(true);
                    process.destroyForcibly();
                };
        CompletableFuture.delayedExecutor(PATIENCE_S, TimeUnit.SECONDS).execute(stop);
        String text = new String(process.getInputStream().readAllBytes(), UTF_8);
        int exitCode = process.waitFor();
        assertFalse(timedOut.get(), "the program timed out after " + PATIENCE_S + " s: " + text);
        return new Output(exitCode, text);
    }

    /** Runs a class of the tests, which must succeed. */
    static String pass(Class<?> program, String... arguments)
            throws IOException, InterruptedException {
        List<String> command = java(program.getName());
        command.addAll(Arrays.asList(arguments));
        Output output = run(command, null);
        assertEquals(0, output.exitCode(), output.text());
        return output.text();
    }
}

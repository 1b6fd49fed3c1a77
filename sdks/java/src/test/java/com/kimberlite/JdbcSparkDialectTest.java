package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;

/** The driver detects a class path that has Spark, but not the dialect. */
class JdbcSparkDialectTest {
    @TempDir private Path directory;

    private boolean lacksDialectAfterAdding(String name) throws IOException {
        Path file = directory.resolve(name);
        Files.createDirectories(file.getParent());
        Files.createFile(file);
        URL[] classPath = {directory.toUri().toURL()};
        try (URLClassLoader loader = new URLClassLoader(classPath, null)) {
            return KimberliteDriver.lacksSparkDialect(loader);
        }
    }

    @Test
    void onlySparkNeedsTheDialect() throws IOException {
        assertFalse(lacksDialectAfterAdding("org/example/Main.class"));
        assertTrue(lacksDialectAfterAdding("org/apache/spark/sql/jdbc/JdbcDialect.class"));
        assertFalse(lacksDialectAfterAdding("com/kimberlite/spark/KimberliteDialect.class"));
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

import java.net.URI;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;

import javax.tools.Diagnostic;
import javax.tools.DiagnosticCollector;
import javax.tools.JavaFileObject;
import javax.tools.SimpleJavaFileObject;
import javax.tools.ToolProvider;

/** Tests of what the compiler accepts, and what it must reject. */
class TypesTest {
    /** Rows, futures and results have their types without casts. */
    private static final String ACCEPTED =
            """
            for (Visit visit : client.query("SELECT 1 AS id", List.of(), Visit.class)) {
                long id = visit.id();
            }
            long offset = client.append(stream, new byte[1]).firstOffset();
            client.append(stream, NewEvent.of("a"), NewEvent.of(new byte[1]).withType("t"));
            // Overloads for events with attributes must not make these ambiguous.
            client.append(stream);
            client.append(stream, List.of());
            client.async().append(stream, new java.util.ArrayList<>(), AppendOptions.DEFAULT);
            String text = client.read(stream).get(0).text();
            Visit first = client.async().query("", List.of(), Visit.class).get().get(0);
            try (RowCursor<Visit> rows = client.queryCursor("", List.of(), Visit.class)) {
                rows.forEach(row -> row.id());
            }
            """;

    /** A stream is not a number, an event is not text, a row type must be a record, and so on. */
    private static final List<String> REFUSED =
            List.of(
                    "client.append(1L, new byte[1]);",
                    "client.append(stream, \"text\");",
                    "client.query(\"\", List.of(), Plain.class);",
                    "NewEvent.of(\"a\").withTime(java.time.LocalDateTime.MIN);",
                    "client.createStream(\"name\", 0);",
                    "new KimberliteClient();",
                    "String text = client.query(\"\", List.of(), Visit.class).get(0);",
                    "new KimberliteException(\"mine\") {};");

    /** The source of a class that contains a statement. */
    private static final class Source extends SimpleJavaFileObject {
        private final String name;
        private final String statement;

        Source(String name, String statement) {
            super(URI.create("string:///" + name + ".java"), Kind.SOURCE);
            this.name = name;
            this.statement = statement;
        }

        @Override
        public CharSequence getCharContent(boolean ignoreEncodingErrors) {
            return """
            import com.kimberlite.*;
            import java.util.List;
            class NAME {
                record Visit(long id) {}
                static class Plain {}
                void run(KimberliteClient client, StreamId stream) throws Exception {
                    STATEMENT
                }
            }
            """
                    .replace("NAME", name)
                    .replace("STATEMENT", statement);
        }
    }

    /** Each invalid statement is rejected, and the valid ones are accepted. */
    @Test
    void theCompilerChecksTypes(@TempDir Path folder) {
        List<Source> sources = new ArrayList<>(List.of(new Source("Accepted", ACCEPTED)));
        Set<String> wrong = new TreeSet<>();
        for (int i = 0; i < REFUSED.size(); i++) {
            sources.add(new Source("Refused" + i, REFUSED.get(i)));
            wrong.add("/Refused" + i + ".java");
        }
        DiagnosticCollector<JavaFileObject> diagnostics = new DiagnosticCollector<>();
        List<String> options =
                List.of(
                        "-proc:none",
                        "-d",
                        folder.toString(),
                        "-cp",
                        System.getProperty("java.class.path"));
        ToolProvider.getSystemJavaCompiler()
                .getTask(null, null, diagnostics, options, null, sources)
                .call();
        Set<String> refused = new TreeSet<>();
        for (Diagnostic<? extends JavaFileObject> one : diagnostics.getDiagnostics()) {
            if (one.getKind() == Diagnostic.Kind.ERROR) {
                refused.add(one.getSource().getName());
            }
        }
        assertEquals(wrong, refused, diagnostics.getDiagnostics().toString());
    }
}

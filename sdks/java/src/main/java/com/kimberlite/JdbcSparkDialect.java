package com.kimberlite;

import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.util.Optional;

/**
 * Rejects Spark's JDBC source unless it uses Kimberlite's dialect. With any other, Spark pushes
 * down filters that select other rows than it expects, and does not recheck them.
 *
 * <p>Spark passes none of its own options to a driver, so only the call stack reveals it. Other
 * code in a Spark application needs no dialect.
 */
final class JdbcSparkDialect {
    private static final String SOURCE_PACKAGE = "org.apache.spark.sql.execution.datasources.jdbc.";
    private static final String REGISTRY = "org.apache.spark.sql.jdbc.JdbcDialects";
    private static final String DIALECT = "com.kimberlite.spark.KimberliteDialect";

    private JdbcSparkDialect() {}

    static void check(String url) throws SQLException {
        Optional<StackWalker.StackFrame> source =
                StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE)
                        .walk(frames -> frames.filter(JdbcSparkDialect::isSource).findFirst());
        if (source.isEmpty()) {
            return;
        }
        // A dialect on the class path is not enough, because Spark loads dialects only once.
        ClassLoader loader = source.get().getDeclaringClass().getClassLoader();
        Object dialect;
        try {
            Class<?> registry = Class.forName(REGISTRY, true, loader);
            dialect = registry.getMethod("get", String.class).invoke(null, url);
        } catch (ReflectiveOperationException e) {
            throw new SQLNonTransientConnectionException(
                    "cannot determine Spark's JDBC dialect; use Spark 4", "08001", e);
        }
        if (!dialect.getClass().getName().equals(DIALECT)) {
            throw new SQLNonTransientConnectionException(
                    "Spark does not use Kimberlite's dialect, so its filters could select the wrong"
                            + " rows. Start Spark with kimberlite-spark.jar in --jars, and register"
                            + " no other dialect for this URL",
                    "08001");
        }
    }

    private static boolean isSource(StackWalker.StackFrame frame) {
        return frame.getClassName().startsWith(SOURCE_PACKAGE);
    }
}

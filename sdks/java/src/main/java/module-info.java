/** The client of Kimberlite, with its native library. */
// OpenTelemetry declares its module names only in manifests.
@SuppressWarnings("requires-automatic")
module com.kimberlite.client {
    requires transitive java.sql;
    requires static com.fasterxml.jackson.annotation;
    requires static com.fasterxml.jackson.core;
    requires static com.fasterxml.jackson.databind;
    requires static io.opentelemetry.api;
    requires static io.opentelemetry.context;
    requires static kotlin.stdlib;
    requires static org.junit.jupiter.api;
    requires static tools.jackson.core;
    requires static tools.jackson.databind;

    exports com.kimberlite;
    exports com.kimberlite.testing;

    provides java.sql.Driver with
            com.kimberlite.KimberliteDriver;
}

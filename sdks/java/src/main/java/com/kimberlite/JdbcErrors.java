package com.kimberlite;

import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.SQLInvalidAuthorizationSpecException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLSyntaxErrorException;
import java.sql.SQLTimeoutException;
import java.sql.SQLTransientConnectionException;
import java.sql.SQLTransientException;

/** The exception classes and SQLSTATEs by which pools and frameworks classify errors. */
final class JdbcErrors {
    static final String INVALID_VALUE = "22023";

    /** The call-level interface's state. HikariCP closes the connection after SQL's 0A000. */
    static final String NOT_SUPPORTED = "HYC00";

    private JdbcErrors() {}

    static SQLException of(KimberliteException e) {
        String text = e.getMessage();
        int code = e.code();
        return switch (e.errorName()) {
            case "QUERY_SYNTAX", "STREAM_NOT_FOUND" ->
                    new SQLSyntaxErrorException(text, "42000", code, e);
            case "PERMISSION_DENIED" -> new SQLException(text, "42501", code, e);
            case "QUERY_EXECUTION" -> new SQLDataException(text, "22000", code, e);
            case "INVALID_ARGUMENT", "INVALID_UTF8" ->
                    new SQLDataException(text, INVALID_VALUE, code, e);
            case "AUTH_FAILED" -> new SQLInvalidAuthorizationSpecException(text, "28000", code, e);
            case "CONNECTION_FAILED", "CLUSTER_UNAVAILABLE" ->
                    new SQLTransientConnectionException(text, "08006", code, e);
            case "TENANT_NOT_FOUND" ->
                    new SQLNonTransientConnectionException(text, "08004", code, e);
            case "PROTOCOL" -> new SQLException(text, "08P01", code, e);
            case "TIMEOUT" -> new SQLTimeoutException(text, "57014", code, e);
            case "CANCELLED" -> new SQLException(text, "57014", code, e);
            case "LIMIT_EXCEEDED" -> new SQLException(text, "54000", code, e);
            default ->
                    e.retryable()
                            ? new SQLTransientException(text, "53000", code, e)
                            : new SQLException(text, "HY000", code, e);
        };
    }

    static SQLException unsupported(String what) {
        return new SQLFeatureNotSupportedException(
                what + " is not supported; the driver is read-only and forward-only",
                NOT_SUPPORTED);
    }

    /** Converts a column's or parameter's number to an index from 0. */
    static int index(String what, int number, int count) throws SQLException {
        if (number < 1 || number > count) {
            throw new SQLException(
                    "there is no " + what + " " + number + "; the statement has " + count, "07009");
        }
        return number - 1;
    }

    static void checkNotNegative(String name, long value) {
        if (value < 0) {
            throw new InvalidArgumentException(name + " is " + value + "; it must be at least 0");
        }
    }
}

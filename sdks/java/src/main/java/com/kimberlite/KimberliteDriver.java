package com.kimberlite;

import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.DriverPropertyInfo;
import java.sql.SQLException;
import java.util.Properties;
import java.util.logging.Logger;

/**
 * The read-only JDBC driver, for URLs such as {@code jdbc:kimberlite://HOST:PORT/TENANT}. The
 * password is the token. {@link DriverManager} finds the driver automatically.
 *
 * @see JdbcScope
 */
public final class KimberliteDriver implements Driver {
    static {
        try {
            DriverManager.registerDriver(new KimberliteDriver());
        } catch (SQLException e) {
            throw new ExceptionInInitializerError(e);
        }
    }

    /** Creates a driver without loading the native library. */
    public KimberliteDriver() {}

    @Override
    public boolean acceptsURL(String url) throws SQLException {
        if (url == null) {
            throw new SQLException("the URL is null", JdbcErrors.INVALID_VALUE);
        }
        return url.startsWith("jdbc:kimberlite:");
    }

    @Override
    public Connection connect(String url, Properties properties) throws SQLException {
        if (!acceptsURL(url)) {
            return null;
        }
        JdbcSparkDialect.check(url);
        try {
            return new JdbcConnection(new JdbcUrl(url, properties)).proxy;
        } catch (KimberliteException e) {
            throw JdbcErrors.of(e);
        }
    }

    @Override
    public DriverPropertyInfo[] getPropertyInfo(String url, Properties properties) {
        Properties given = properties == null ? new Properties() : properties;
        return JdbcUrl.OPTIONS.stream()
                .map(name -> new DriverPropertyInfo(name, given.getProperty(name)))
                .toArray(DriverPropertyInfo[]::new);
    }

    @Override
    public int getMajorVersion() {
        return versionPart(0);
    }

    @Override
    public int getMinorVersion() {
        return versionPart(1);
    }

    static int versionPart(int index) {
        return Integer.parseInt(KimberliteClient.libraryVersion().split("\\.", -1)[index]);
    }

    @Override
    public boolean jdbcCompliant() {
        return false;
    }

    @Override
    public Logger getParentLogger() {
        return Logger.getLogger("com.kimberlite");
    }
}

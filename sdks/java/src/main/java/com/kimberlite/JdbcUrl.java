package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLDecoder;
import java.sql.DriverManager;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * A connection's URL and properties. Errors never quote values, because a malformed URL can have
 * its token anywhere.
 */
final class JdbcUrl {
    static final List<String> OPTIONS =
            Stream.concat(
                            Stream.of(
                                    "password", "address", "tls", "acting_for", "purpose", "as_of"),
                            JdbcContract.OPTIONS.keySet().stream().sorted())
                    .toList();

    private static final Pattern SYNTAX =
            Pattern.compile(
                    "jdbc:kimberlite://(?::(?<token>[^@/?#]*)@)?(?<host>[^:@/?#][^@/?#;&=]*)?"
                            + "(?:/(?<tenant>[0-9]+)?)?(?:\\?(?<options>[^#]+)?)?");

    private static final Pattern HAS_SCHEME = Pattern.compile("(?i)://|^:?memory:|^embedded:");

    private final Map<String, String> options = new HashMap<>();
    private final List<String> addresses = new ArrayList<>();
    private final long tenant;

    /** The URL without its token. */
    final String redacted;

    /** Null unless the URL names a person. */
    final JdbcScope.Actor actor;

    /** Null unless the URL selects a past state. */
    final At asOf;

    JdbcUrl(String url, Properties properties) {
        Matcher parts = SYNTAX.matcher(url);
        if (!parts.matches()) {
            throw malformed();
        }
        redacted = url.replaceFirst("^(jdbc:kimberlite://):[^@]*@", "$1");
        tenant = parts.group("tenant") == null ? 1 : number("the tenant", parts.group("tenant"));
        if (parts.group("host") != null) {
            addresses.add(parts.group("host"));
        }
        if (parts.group("token") != null) {
            set("password", decode(parts.group("token").replace("+", "%2B")));
        }
        if (parts.group("options") != null) {
            Stream.of(parts.group("options").split("&", -1)).forEach(this::setFromUrl);
        }
        if (properties != null) {
            // The first loop includes defaults, and the second values that are not strings.
            Map<String, Object> all = new HashMap<>();
            properties.stringPropertyNames().forEach(n -> all.put(n, properties.getProperty(n)));
            properties.forEach((name, value) -> all.put(name.toString(), value));
            all.forEach((name, value) -> setFromProperty(name, value.toString()));
        }
        String user = options.get("acting_for");
        if (user == null && options.containsKey("purpose")) {
            throw new InvalidArgumentException("the option purpose requires acting_for");
        }
        actor = user == null ? null : new JdbcScope.Actor(user, options.get("purpose"));
        asOf = options.containsKey("as_of") ? moment(options.get("as_of")) : null;
    }

    private void setFromUrl(String option) {
        String[] pair = option.split("=", 2);
        if (pair.length < 2 || pair[0].equals("password")) {
            throw malformed();
        } else if (!OPTIONS.contains(pair[0])) {
            throw new InvalidArgumentException("the URL has the unknown option " + pair[0]);
        }
        set(pair[0], decode(pair[1]));
    }

    /** Tools add properties of their own, so only misspellings such as asOf can be rejected. */
    private void setFromProperty(String name, String value) {
        for (String known : OPTIONS) {
            if (known.equals(name)) {
                set(name, value);
            } else if (known.replace("_", "").equalsIgnoreCase(name.replaceAll("[-_.]", ""))) {
                throw new InvalidArgumentException("rename the property " + name + " to " + known);
            }
        }
    }

    private void set(String name, String value) {
        if (value.isEmpty()) {
            if (!name.equals("password")) {
                throw new InvalidArgumentException("the option " + name + " has no value");
            }
        } else if (name.equals("address")) {
            addresses.add(value);
        } else if (!options.computeIfAbsent(name, absent -> value).equals(value)) {
            throw new InvalidArgumentException("the option " + name + " has two different values");
        }
    }

    KimberliteClient connect() {
        if (addresses.isEmpty()) {
            throw new InvalidArgumentException(
                    "the URL needs a host, or an option such as address=embedded:./data");
        }
        String tls = options.get("tls");
        if ("true".equals(tls)) {
            addresses.replaceAll(address -> address.replaceFirst("^(tls://)?", "tls://"));
        } else if ("false".equals(tls)) {
            addresses.replaceAll(it -> HAS_SCHEME.matcher(it).find() ? it : "tcp://" + it);
        } else if (tls != null) {
            throw new InvalidArgumentException("the option tls must be true or false");
        }
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(addresses.toArray(String[]::new))
                        .tenantId(tenant)
                        .authToken(options.get("password"))
                        .clientName("kimberlite-jdbc")
                        // The application pools JDBC connections itself.
                        .poolConnections(1)
                        // A mistyped path or tenant would otherwise be an empty database.
                        .ifMissing("fail");
        if (DriverManager.getLoginTimeout() > 0) {
            builder.connectTimeout(
                    Duration.ofMillis(
                            JdbcConnection.timeoutMs(DriverManager.getLoginTimeout() * 1000L)));
        }
        JdbcContract.OPTIONS.forEach(
                (name, numeric) -> {
                    String value = options.get(name);
                    if (value != null) {
                        builder.option(name, numeric ? (Object) number(name, value) : value);
                    }
                });
        return builder.connect();
    }

    private static At moment(String text) {
        try {
            return text.matches("[0-9]+")
                    ? At.position(number("as_of", text))
                    : At.time(OffsetDateTime.parse(text).toInstant());
        } catch (DateTimeException e) {
            throw new InvalidArgumentException(
                    "as_of must be a position or a time such as 2026-01-31T10:00:00Z;"
                            + " in a URL, percent-encode a plus sign");
        }
    }

    private static long number(String name, String text) {
        try {
            return Long.parseUnsignedLong(text);
        } catch (NumberFormatException e) {
            throw new InvalidArgumentException(name + " must be an unsigned 64-bit integer");
        }
    }

    private static String decode(String text) {
        try {
            return URLDecoder.decode(text, UTF_8);
        } catch (IllegalArgumentException e) {
            throw malformed();
        }
    }

    private static InvalidArgumentException malformed() {
        return new InvalidArgumentException(
                "the URL must be jdbc:kimberlite://:TOKEN@HOST:PORT/TENANT?OPTION=VALUE,"
                        + " with special characters percent-encoded");
    }
}

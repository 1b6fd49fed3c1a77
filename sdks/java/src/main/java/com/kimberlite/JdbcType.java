package com.kimberlite;

import java.math.BigDecimal;
import java.sql.Date;
import java.sql.Timestamp;
import java.sql.Types;

/** The types that DESCRIBE reports, with their JDBC equivalents. */
enum JdbcType {
    INTEGER(Types.BIGINT, Long.class, 19),
    REAL(Types.DOUBLE, Double.class, 17),
    NUMBER(Types.DOUBLE, Number.class, 17),
    DECIMAL(Types.DECIMAL, BigDecimal.class, 38),
    BOOLEAN(Types.BOOLEAN, Boolean.class, 1),
    TIMESTAMP(Types.TIMESTAMP, Timestamp.class, 20),
    TIMESTAMP_NS(Types.TIMESTAMP, Timestamp.class, 30),
    DATE(Types.DATE, Date.class, 10),
    TEXT(Types.VARCHAR, String.class, Integer.MAX_VALUE),
    JSON(Types.VARCHAR, String.class, Integer.MAX_VALUE),
    BLOB(Types.VARBINARY, byte[].class, Integer.MAX_VALUE),
    /** The type varies by row. Many tools reject OTHER, and getString reads any JSON value. */
    ANY(Types.VARCHAR, Object.class, Integer.MAX_VALUE);

    final int code;
    final Class<?> javaClass;
    final int precision;

    JdbcType(int code, Class<?> javaClass, int precision) {
        this.code = code;
        this.javaClass = javaClass;
        this.precision = precision;
    }

    static JdbcType named(String name) {
        for (JdbcType type : values()) {
            if (type.name().equalsIgnoreCase(name)) {
                return type;
            }
        }
        return switch (String.valueOf(name)) {
            case "calendar_date" -> DATE;
            // These are not instants: a modifier such as '+2 hours' may have changed the zone.
            case "time", "datetime" -> TEXT;
            default -> ANY;
        };
    }

    /** The most digits after the point. */
    int scale() {
        return this == TIMESTAMP_NS ? 9 : this == DECIMAL ? precision : 0;
    }

    boolean isNumeric() {
        return Number.class.isAssignableFrom(javaClass);
    }
}

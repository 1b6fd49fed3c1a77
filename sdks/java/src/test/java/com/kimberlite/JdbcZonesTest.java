package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

import java.sql.Connection;
import java.sql.Date;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Time;
import java.sql.Timestamp;
import java.sql.Types;
import java.time.Instant;
import java.time.LocalDate;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Calendar;
import java.util.GregorianCalendar;
import java.util.List;
import java.util.TimeZone;
import java.util.UUID;

/** The JDBC driver's dates and times outside UTC. */
class JdbcZonesTest {
    private final TimeZone original = TimeZone.getDefault();
    private final String address = "memory:" + UUID.randomUUID();
    private final KimberliteClient client = KimberliteClient.connect(address);
    private final StreamId people = client.createStream("people", DataClass.NON_PHI);
    private final Connection db;

    JdbcZonesTest() throws SQLException {
        db = DriverManager.getConnection("jdbc:kimberlite://?address=" + address);
    }

    @AfterEach
    void close() throws SQLException {
        TimeZone.setDefault(original);
        db.close();
        client.close();
    }

    private static Calendar useZone(String zone) {
        TimeZone.setDefault(TimeZone.getTimeZone(ZoneId.of(zone)));
        return new GregorianCalendar();
    }

    private ResultSet first(String sql) throws SQLException {
        ResultSet rows = db.createStatement().executeQuery(sql);
        assertTrue(rows.next());
        return rows;
    }

    private static String values(PreparedStatement query) throws SQLException {
        List<String> values = new ArrayList<>();
        for (ResultSet rows = query.executeQuery(); rows.next(); ) {
            values.add(rows.getString(1));
        }
        return String.join(" ", values);
    }

    /** Sao Paulo skipped that midnight, and Monrovia's offset had seconds. */
    @ParameterizedTest
    @CsvSource({
        "America/New_York, 1985-03-10",
        "Pacific/Auckland, 2026-01-31",
        "America/Sao_Paulo, 2017-10-15",
        "Africa/Monrovia, 1960-05-01"
    })
    void aDateMatchesItsOwnTimestamp(String zone, LocalDate day) throws SQLException {
        for (int days = -1; days <= 1; days++) {
            client.append(people, NewEvent.of("{\"born\":\"" + day.plusDays(days) + "\"}"));
        }
        client.createView(
                "births",
                "SELECT id, data ->> 'born' AS typed, data ->> 'born' AS json FROM people",
                CreateViewOptions.DEFAULT.withColumns("typed date"));
        Calendar calendar = useZone(zone);
        for (String column : List.of("typed", "json")) {
            ResultSet row = first("SELECT " + column + " FROM births WHERE id = 1");
            Timestamp born = row.getTimestamp(1);
            assertEquals(Timestamp.valueOf(day.atStartOfDay()), born);
            assertEquals(Date.valueOf(day), row.getDate(1));
            for (String test : List.of("= ?|1", "<> ?|0 2", "< ?|0", ">= ?|1 2", "IN (?, ?1)|1")) {
                String[] parts = test.split("\\|", -1);
                String sql = "SELECT id FROM births WHERE " + column + " " + parts[0];
                PreparedStatement query = db.prepareStatement(sql + " ORDER BY id; -- last");
                query.setTimestamp(1, born);
                assertEquals(parts[1], values(query), sql);
                useZone("Asia/Kolkata");
                query.setTimestamp(1, born, calendar);
                assertEquals(parts[1], values(query), sql);
                query.setObject(1, day.atStartOfDay().atOffset(ZoneOffset.ofHours(9)));
                assertEquals(parts[1], values(query), sql);
                useZone(zone);
            }
        }
    }

    /** The same instant is on different days in these zones, and in summer time in the first. */
    @ParameterizedTest
    @ValueSource(strings = {"America/New_York", "Pacific/Auckland"})
    void datesAndTimesAreThoseOfTheTimestamp(String zone) throws SQLException {
        for (String text : List.of("2026-07-01T02:30:00Z", "2026-06-30T20:00:00Z")) {
            ZonedDateTime local = Instant.parse(text).atZone(ZoneId.of(zone));
            ResultSet row = first("SELECT unixepoch('" + text + "'), '" + text + "'");
            for (int column = 1; column <= 2; column++) {
                Calendar calendar = useZone(zone);
                Date date = Date.valueOf(local.toLocalDate());
                Time time = Time.valueOf(local.toLocalTime());
                assertEquals(local.toInstant(), row.getTimestamp(column).toInstant());
                assertEquals(date, row.getDate(column));
                assertEquals(time, row.getTime(column));
                useZone("Asia/Kolkata");
                assertEquals(date, row.getDate(column, calendar));
                assertEquals(time, row.getTime(column, calendar));
            }
        }
    }

    /** Compared with a time column, a date starts at local midnight. */
    @Test
    void aDateStartsLocally() throws SQLException {
        for (String time : List.of("2026-01-31T04:59:59Z", "2026-01-31T05:00:00Z")) {
            client.append(people, NewEvent.of("{}").withTime(Instant.parse(time)));
        }
        useZone("America/New_York");
        PreparedStatement query = db.prepareStatement("SELECT id FROM people WHERE time >= ?");
        query.setDate(1, Date.valueOf("2026-01-31"));
        assertEquals("1", values(query));
        query.setString(1, "2026-01-31");
        assertEquals("0 1", values(query));
        query.setObject(1, LocalDate.of(2026, 1, 31));
        assertEquals("1", values(query));
        query.setObject(1, Timestamp.valueOf("2026-01-31 23:00:00"), Types.DATE);
        assertEquals("1", values(query));
        query.setObject(1, LocalDate.of(2026, 1, 31).atStartOfDay());
        assertEquals("22023", assertThrows(SQLException.class, query::execute).getSQLState());
    }

    /** The offset changes neither a parameter's text nor a column's name. */
    @Test
    void aTimestampUsedAsAStringIsInUtc() throws SQLException {
        String text = "2026-01-31T05:00:00.000000Z";
        client.append(people, NewEvent.of("{}").withSubject(text));
        useZone("America/New_York");
        for (String sql :
                List.of(
                        "SELECT ?",
                        "SELECT ? || ''",
                        "SELECT subject FROM people WHERE subject = ? -- comment",
                        "SELECT subject FROM people WHERE subject LIKE ?")) {
            PreparedStatement query = db.prepareStatement(sql);
            String label = query.getMetaData().getColumnLabel(1);
            query.setTimestamp(1, Timestamp.from(Instant.parse(text)));
            assertEquals(text, values(query), sql);
            assertEquals(label, query.executeQuery().getMetaData().getColumnLabel(1));
        }
    }
}

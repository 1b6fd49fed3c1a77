package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.time.temporal.ChronoUnit;

/** Every SDK reads the same time from a cell, or none. */
class TimesTest {
    @Test
    void sharedTimes() throws IOException {
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            for (String line : Files.readAllLines(Path.of("../../test-fixtures/times.tsv"))) {
                String[] test = line.split("\t", -1);
                for (Row row : client.query("SELECT * FROM (VALUES (1), (2)), (" + test[0] + ")")) {
                    check(row, test[1], line);
                }
            }
        }
    }

    private static void check(Row row, String expected, String line) {
        if (expected.equals("error")) {
            assertThrows(InvalidArgumentException.class, () -> row.getInstant(1), line);
        } else {
            Instant time = Instant.EPOCH.plus(Long.parseLong(expected), ChronoUnit.MICROS);
            assertEquals(time, row.getInstant(1).truncatedTo(ChronoUnit.MICROS), line);
        }
    }
}

package com.kimberlite;

import static com.kimberlite.EventCodecTest.JSON;
import static com.kimberlite.EventCodecTest.MODULES;
import static com.kimberlite.EventCodecTest.rejected;
import static com.kimberlite.RoundTripTest.MAPPER;
import static com.kimberlite.RoundTripTest.MAPPER3;
import static com.kimberlite.RoundTripTest.RECORDS;
import static com.kimberlite.RoundTripTest.decode;
import static com.kimberlite.RoundTripTest.encode;
import static com.kimberlite.RoundTripTest.unreadableAt;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;

import org.junit.jupiter.api.Test;

import tools.jackson.databind.json.JsonMapper;

import java.io.File;
import java.time.Duration;
import java.time.LocalDate;
import java.time.LocalTime;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;

/** Events that other languages wrote, with their own names and notations. */
class FieldNamesTest {
    record Team(Optional<String> teamLead) {}

    record Admitted(
            String patientId,
            Optional<Integer> roomNumber,
            Optional<Team> careTeam,
            Optional<List<Team>> pastTeams,
            Optional<Map<String, String>> labels) {}

    record Measured(
            long sampleId,
            Optional<byte[]> rawData,
            Optional<LocalDate> takenOn,
            Optional<LocalTime> timeOfDay,
            Optional<Duration> waitTime) {}

    record Twins(Optional<Integer> userId, Optional<Integer> userid) {}

    /** All formats give the results that all SDKs share, under any naming strategy. */
    @Test
    void passesTheSharedCases() throws Exception {
        ObjectMapper snake =
                MODULES.copy().setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE);
        var snake3 =
                JsonMapper.builder()
                        .propertyNamingStrategy(
                                tools.jackson.databind.PropertyNamingStrategies.SNAKE_CASE)
                        .build();
        EventFormat printer =
                JacksonFormat.of(
                        snake.copy().setDefaultPropertyInclusion(JsonInclude.Include.NON_ABSENT));
        List<EventFormat> formats =
                List.of(
                        RECORDS,
                        MAPPER,
                        MAPPER3,
                        JacksonFormat.of(snake),
                        Jackson3Format.of(snake3));
        JsonNode fixture = JSON.readTree(new File("../../test-fixtures/typed-fields.json"));
        for (JsonNode test : fixture.get("cases")) {
            Class<?> type =
                    test.get("type").textValue().equals("admitted")
                            ? Admitted.class
                            : Measured.class;
            String data = test.get("data").textValue();
            for (EventFormat format : formats) {
                if (test.has("error")) {
                    var failure =
                            rejected(EventDecodeException.class, () -> decode(format, type, data));
                    assertEquals(ErrorReason.INVALID_DATA, failure.reason());
                    String detail = failure.detail().replace("_", "").toLowerCase(Locale.ROOT);
                    assertTrue(
                            detail.contains(test.get("field").textValue().replace("_", "")),
                            detail);
                } else {
                    String again = encode(printer, decode(format, type, data));
                    assertEquals(test.get("decoded"), JSON.readTree(again));
                }
            }
        }
    }

    /** An exact key belongs to its field, and no other key serves two fields. */
    @Test
    void exactKeysComeFirst() {
        for (EventFormat format : List.of(RECORDS, MAPPER, MAPPER3)) {
            assertEquals(
                    new Twins(Optional.of(1), Optional.empty()),
                    decode(format, Twins.class, "{\"userId\":1}"));
            assertEquals(
                    new Twins(Optional.of(1), Optional.of(2)),
                    decode(format, Twins.class, "{\"user_id\":2,\"userId\":1}"));
            unreadableAt("userid", format, Twins.class, "{\"user_id\":1}");
            assertEquals(
                    new Team(Optional.empty()),
                    decode(format, Team.class, "{\"team_lead\":\"a\",\"teamLead\":null}"));
            unreadableAt(
                    "pastTeams[1].teamLead",
                    format,
                    Admitted.class,
                    "{\"patientId\":\"p\",\"past_teams\":[{},{\"team_lead\":1}]}");
            unreadableAt(
                    "labels[*]",
                    format,
                    Admitted.class,
                    "{\"patientId\":\"p\",\"labels\":{\"SECRET\":1}}");
        }
    }

    /** A duration needs its unit: Go's nanoseconds must not be read as seconds. */
    @Test
    void readsDurations() {
        String json = "{\"sampleId\":1,\"waitTime\":%s}";
        for (EventFormat format : List.of(RECORDS, MAPPER, MAPPER3)) {
            Map.of("\"-00:00:01.5\"", -1500L, "\"-PT1.5S\"", -1500L, "\"P1W\"", 604_800_000L)
                    .forEach(
                            (text, ms) ->
                                    assertEquals(
                                            Optional.of(Duration.ofMillis(ms)),
                                            decode(format, Measured.class, json.formatted(text))
                                                    .waitTime));
            for (String wrong : List.of("5", "\"\"", "\"00:61:00\"", "\"PT0.0000000001S\"")) {
                unreadableAt("waitTime", format, Measured.class, json.formatted(wrong));
            }
        }
    }
}

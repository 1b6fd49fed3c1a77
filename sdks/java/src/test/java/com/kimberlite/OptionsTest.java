package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.gson.Gson;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Tests of the options classes, the methods that they supersede, and stored values. */
class OptionsTest {
    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("s", DataClass.NON_PHI);

    @AfterEach
    void close() {
        client.close();
    }

    /** What a program might store. */
    record Checkpoint(
            List<Place> places,
            AppendKey key,
            StreamOffset offset,
            List<SubjectCondition> conditions,
            AppendResult appended,
            TransactResult transacted) {}

    /** Places, ids, keys and results survive Jackson and Gson with all 64 bits. */
    @Test
    void valuesSurviveJson() throws Exception {
        long large = Long.MAX_VALUE - 1;
        StreamId id = new StreamId(-2);
        Checkpoint stored =
                new Checkpoint(
                        List.of(Place.START, Place.NOW, new Place(large, id, 7)),
                        new AppendKey(-large, large),
                        new StreamOffset(id, large),
                        List.of(new SubjectCondition("a", 1), new SubjectCondition("b", large, id)),
                        client.append(stream, new byte[1]),
                        client.transact(StreamAppend.of(stream, new byte[1])));
        ObjectMapper jackson = new ObjectMapper();
        var three = new tools.jackson.databind.json.JsonMapper();
        Gson gson = new Gson();
        for (String json :
                List.of(
                        jackson.writeValueAsString(stored),
                        three.writeValueAsString(stored),
                        gson.toJson(stored))) {
            assertEquals(stored, jackson.readValue(json, Checkpoint.class));
            assertEquals(stored, three.readValue(json, Checkpoint.class));
            assertEquals(stored, gson.fromJson(json, Checkpoint.class));
        }
        Map<StreamId, Long> offsets = Map.of(id, large);
        String json = jackson.writeValueAsString(offsets);
        assertEquals(offsets, jackson.readValue(json, new TypeReference<Map<StreamId, Long>>() {}));
        assertEquals(json, three.writeValueAsString(offsets));
        assertEquals(
                offsets,
                three.readValue(
                        json, new tools.jackson.core.type.TypeReference<Map<StreamId, Long>>() {}));
    }

    /** Results that are not records have annotations, which both versions of Jackson read. */
    @Test
    void resultsSurviveJackson() throws Exception {
        BlockingEvent event = BlockingEvent.builder().stream(stream).offset(7).build();
        BlockingEvents result = BlockingEvents.builder().events(List.of(event)).build();
        var two = new ObjectMapper();
        var three = new tools.jackson.databind.json.JsonMapper();
        assertEquals(result, two.readValue(three.writeValueAsString(result), BlockingEvents.class));
        assertEquals(result, three.readValue(two.writeValueAsString(result), BlockingEvents.class));
    }

    /** Both clients pass on the key and the expected offset. */
    @Test
    void keysAndOffsetsApply() {
        List<NewEvent> events = List.of(NewEvent.of("a").withType("t"));
        long producer = client.openProducer();
        AsyncKimberliteClient async = client.async();
        AppendKey first = new AppendKey(producer, 1);
        assertEquals(
                client.append(
                        stream, events, AppendOptions.DEFAULT.withKey(first).withExpectedOffset(0)),
                async.append(
                                stream,
                                events,
                                AppendOptions.DEFAULT.withKey(first).withExpectedOffset(0))
                        .join());
        AppendKey second = new AppendKey(producer, 2);
        assertEquals(
                client.append(stream, events, AppendOptions.DEFAULT.withKey(second)),
                async.append(stream, events, AppendOptions.DEFAULT.withKey(second)).join());
        KimberliteException error =
                assertThrows(
                        OffsetMismatchException.class,
                        () ->
                                client.append(
                                        stream,
                                        events,
                                        AppendOptions.DEFAULT
                                                .withKey(new AppendKey(producer, 3))
                                                .withExpectedOffset(0)));
        assertEquals(Optional.of(stream), error.streamId());
        assertEquals(2, error.value());
    }

    /** An option that does not apply to a call is rejected instead of being ignored. */
    @Test
    void misplacedOptionsAreRejected() {
        List<StreamAppend> appends = List.of(StreamAppend.of(stream, new byte[1]));
        List<Executable> calls =
                List.of(
                        () ->
                                client.subscribe(
                                        stream, SubscribeOptions.DEFAULT.withFrom(Place.NOW)),
                        () -> client.follow(SubscribeOptions.DEFAULT.withFromOffset(1)),
                        () -> client.reader("", SubscribeOptions.DEFAULT),
                        () -> client.read(stream, ReadOptions.DEFAULT.withBeforeOffset(0)),
                        () -> client.read(stream, ReadOptions.DEFAULT.withMaxEvents(0)),
                        () ->
                                client.transact(
                                        appends,
                                        List.of(),
                                        AppendOptions.DEFAULT.withExpectedOffset(1)),
                        () -> new SubjectCondition("a", -1));
        for (Executable call : calls) {
            assertThrows(InvalidArgumentException.class, call, "call " + calls.indexOf(call));
        }
    }

    /** A slice of a zero-copy page stays valid after the page and its client are gone. */
    @Test
    void zeroCopyBuffersOutliveTheirPage() {
        ReadOptions options = ReadOptions.DEFAULT.withZeroCopy(true);
        assertEquals(0, client.read(stream, options).size());
        client.append(
                stream,
                NewEvent.of("a".repeat(1000)).withType("t"),
                NewEvent.of("b".repeat(1000)).withType("t"));
        assertEquals(client.read(stream), client.events(stream, options).toList());
        ReadOptions one = options.withMaxEvents(1);
        ByteBuffer kept = client.read(stream, one).get(0).buffer();
        assertTrue(kept.isDirect() && kept.isReadOnly());
        for (int i = 0; i < 200; i++) {
            if (i % 50 == 0) {
                System.gc();
            }
            // These pages would reuse the memory if it had been freed.
            client.read(stream, one.withFromOffset(1));
        }
        client.close();
        assertEquals("a".repeat(1000), StandardCharsets.UTF_8.decode(kept).toString());
    }
}

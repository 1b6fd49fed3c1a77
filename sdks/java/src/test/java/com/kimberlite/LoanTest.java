package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import static java.nio.charset.StandardCharsets.UTF_8;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Supplier;
import java.util.stream.IntStream;

/** Tests of borrowed pages: valid until they are returned, and harmless afterwards. */
class LoanTest {
    private static final int EVENTS = 1000;

    private KimberliteClient client;
    private StreamId stream;

    @BeforeEach
    void connect() {
        client = KimberliteClient.connect("memory:");
        stream = client.createStream("events", DataClass.NON_PHI);
        client.append(
                stream,
                IntStream.range(0, EVENTS).mapToObj(i -> ("event " + i).getBytes(UTF_8)).toList());
    }

    @AfterEach
    void close() {
        client.close();
    }

    /** A borrowed page equals a copied one, and other calls can be made while it is valid. */
    @Test
    void borrowedPagesHaveTheSameData() {
        List<Integer> sizes = new ArrayList<>();
        client.forEachPage(
                stream,
                ReadOptions.DEFAULT.withFromOffset(10).withMaxEvents(300),
                page -> {
                    Page copy =
                            client.read(
                                    stream,
                                    ReadOptions.DEFAULT
                                            .withFromOffset(page.firstOffset())
                                            .withMaxEvents(300));
                    assertEquals(copy, page);
                    assertEquals(copy.data(), page.data());
                    assertEquals(copy.get(7).text(), page.get(7).text());
                    assertEquals(copy.toString(), page.toString());
                    sizes.add(page.size());
                });
        assertEquals(List.of(300, 300, 300, 90), sizes);
    }

    /**
     * Using anything of a page after it was returned fails; with an older Java, the copy remains
     * valid.
     */
    @Test
    void keptEventsShowNoOtherMemory() {
        List<Supplier<Object>> kept = new ArrayList<>();
        client.forEachPage(
                stream,
                ReadOptions.DEFAULT.withMaxEvents(EVENTS),
                page -> {
                    Event event = page.get(1);
                    ByteBuffer slice = event.buffer().slice(6, 1);
                    kept.add(() -> page.get(1).offset());
                    kept.add(() -> (long) event.data()[6] - '0');
                    kept.add(() -> (long) slice.get(0) - '0');
                });
        for (Supplier<Object> use : kept) {
            assertThrows(IllegalStateException.class, use::get);
        }
    }

    /**
     * Closing the client does not invalidate the page of a running action; the next page is
     * refused.
     */
    @Test
    void aPageOutlivesItsClient() {
        List<String> seen = new ArrayList<>();
        assertThrows(
                ClosedException.class,
                () ->
                        client.forEachPage(
                                stream,
                                ReadOptions.DEFAULT.withMaxEvents(10),
                                page -> {
                                    client.close();
                                    seen.add(page.get(9).text());
                                }));
        assertEquals(List.of("event 9"), seen);
    }

    /** An exception from the action ends the iteration and reaches the caller unchanged. */
    @Test
    void anActionMayFail() {
        IllegalArgumentException failure = new IllegalArgumentException("enough");
        assertEquals(
                failure,
                assertThrows(
                        IllegalArgumentException.class,
                        () ->
                                client.forEachPage(
                                        stream,
                                        ReadOptions.DEFAULT.withMaxEvents(10),
                                        page -> {
                                            throw failure;
                                        })));
    }
}

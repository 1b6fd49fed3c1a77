package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;

/** Calls that take a stream's name. */
class StreamNamesTest {
    /** A name selects the same stream as its id. Other names select none. */
    @Test
    void namesSelectStreams() {
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            StreamId id = client.createStream("café", DataClass.NON_PHI);
            client.append("café", new byte[1]);
            assertEquals(1, client.async().append("café", new byte[1]).join().firstOffset());
            assertEquals(2, client.read(id).size());
            assertEquals(2, client.async().read("café").join().size());
            assertEquals(2, client.pages("café", ReadOptions.DEFAULT.withMaxEvents(1)).count());
            try (var live = client.subscribe("café", SubscribeOptions.DEFAULT.withFromNow(true))) {
                assertEquals(new Place(0, id, 2), live.place());
            }
            assertThrows(StreamNotFoundException.class, () -> client.read("missing"));
            assertThrows(InvalidArgumentException.class, () -> client.append("", new byte[1]));
            assertThrows(LimitExceededException.class, () -> client.read("x".repeat(256)));
        }
    }
}

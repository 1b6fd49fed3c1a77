package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.kimberlite.testing.KimberliteExtension;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

import java.time.Duration;
import java.util.Optional;

/** The options of administrative calls. The shared scenarios test what the calls do. */
@ExtendWith(KimberliteExtension.class)
class AdminTest {
    /** Null and negative values are rejected, and a short duration does not become 0. */
    @Test
    void noValueTurnsIntoAnOmittedOne(KimberliteClient client) {
        SetPolicyOptions none = SetPolicyOptions.DEFAULT;
        assertThrows(NullPointerException.class, () -> none.withPrefix(null));
        assertThrows(NullPointerException.class, () -> none.withStream(null));
        SetPolicyOptions period = none.withKeepFor(Duration.ofNanos(-1));
        SetPolicyOptions stream = none.withStream(new StreamId(-1));
        assertThrows(InvalidArgumentException.class, () -> client.setPolicy(period));
        assertThrows(InvalidArgumentException.class, () -> client.setPolicy(stream));
        client.setPolicy(none.withKeepFor(Duration.ofNanos(1)).withLocked(true));
        assertThrows(RetainedException.class, () -> client.setPolicy(none.withReplace(true)));
    }

    /** The last of a stream's id and name applies, and method references select an overload. */
    @Test
    void namesAndIdsReplaceEachOther(KimberliteClient client) {
        StreamId empty = client.createStream("empty", DataClass.PHI);
        client.append(client.createStream("visits", DataClass.PHI), new byte[] {1});
        HoldEventsOptions byName = HoldEventsOptions.DEFAULT.withStream(empty).withStream("visits");
        assertEquals(1, client.holdEvents("a", byName).events());
        assertEquals(0, client.holdEvents("b", byName.withStream(empty)).events());
        assertEquals(0, Optional.of(empty).map(client::verify).orElseThrow().count());
        assertEquals(1, Optional.of("visits").map(client::verify).orElseThrow().count());
        assertThrows(NullPointerException.class, () -> byName.withStream((String) null));
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;

import java.time.Duration;

/** The options of administrative calls. The shared scenarios test what the calls do. */
class AdminTest {
    /** Null and negative values are rejected, and a short duration does not become 0. */
    @Test
    void noValueTurnsIntoAnOmittedOne() {
        SetPolicyOptions none = SetPolicyOptions.DEFAULT;
        assertThrows(NullPointerException.class, () -> none.withPrefix(null));
        assertThrows(NullPointerException.class, () -> none.withStream(null));
        try (KimberliteClient client = KimberliteClient.connect("memory:?allow_removal=true")) {
            SetPolicyOptions period = none.withKeepFor(Duration.ofNanos(-1));
            SetPolicyOptions stream = none.withStream(new StreamId(-1));
            assertThrows(InvalidArgumentException.class, () -> client.setPolicy(period));
            assertThrows(InvalidArgumentException.class, () -> client.setPolicy(stream));
            client.setPolicy(none.withKeepFor(Duration.ofNanos(1)).withLocked(true));
            assertThrows(RetainedException.class, () -> client.setPolicy(none.withReplace(true)));
        }
    }
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertThrows;

import com.kimberlite.testing.KimberliteExtension;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

import java.time.Duration;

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
}

package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.kimberlite.testing.KimberliteExtension;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;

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
        var byName = PlaceHoldOptions.DEFAULT.withStream(empty).withStreamName("visits");
        assertEquals(1, client.placeHold("a", byName).events());
        assertEquals(0, client.placeHold("b", byName.withStream(empty)).events());
        assertEquals(0, Optional.of(empty).map(client::verify).orElseThrow().count());
        assertEquals(1, Optional.of("visits").map(client::verify).orElseThrow().count());
    }

    /** Has the signature of Mockito's matcher. */
    @SuppressWarnings("TypeParameterUnusedInFormals")
    private static <T> T any() {
        return null;
    }

    /** Arguments without a type select the overload for ids, on both clients. */
    @Test
    void nullAndMatchersAreNotAmbiguous(KimberliteClient client) {
        AsyncKimberliteClient async = client.async();
        List<Executable> calls =
                List.of(
                        () -> client.verify(null),
                        () -> client.verify(any()),
                        () -> client.verifyCluster(any()),
                        () -> client.verifyLocally(any()),
                        () -> client.prove(any(), 0),
                        () -> client.skipEvent("group", any(), 0),
                        () -> client.prove(any(), 0, ProveOptions.DEFAULT),
                        () -> client.eraseOffsets("case", any(), any()),
                        () -> client.eraseOffsets("case", any(), any(), any()),
                        () -> client.eraseStream("case", any()),
                        () -> client.eraseStream("case", any(), any()),
                        () -> client.deleteStream(any()),
                        () -> client.deleteStream(any(), any()),
                        () -> async.verify(any()).join(),
                        () -> async.deleteStream(any(), any()).join(),
                        () -> EraseSubjectOptions.DEFAULT.withStream(null),
                        () -> StreamAppend.ofEvents(null, List.of()));
        calls.forEach(call -> assertThrows(NullPointerException.class, call));
    }

    private static <A, R> Function<A, R> decorated(Function<A, R> function) {
        return function;
    }

    /** Generic methods infer their types from a reference to an option's only method. */
    @Test
    void optionsHaveExactMethodReferences(KimberliteClient client) {
        StreamId stream = client.createStream("visits", DataClass.PHI);
        var options = decorated(PlaceHoldOptions.DEFAULT::withStream).apply(stream);
        assertEquals(0, client.placeHold("case", options).events());
    }
}

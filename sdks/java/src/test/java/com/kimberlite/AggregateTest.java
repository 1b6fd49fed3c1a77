package com.kimberlite;

import static com.kimberlite.EventCodecTest.JSON;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.kimberlite.EventCodecTest.Deposited;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.ValueSource;

import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Phaser;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;

/** Commands on a whole stream and on a subject. The state is mutable, so a missing copy shows. */
@ParameterizedClass
@ValueSource(booleans = {false, true})
class AggregateTest {
    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("accounts", DataClass.NON_PHI);
    private final AtomicInteger evolved = new AtomicInteger();
    private final AtomicInteger attempts = new AtomicInteger();
    private final AggregateId other = AggregateId.ofSubject(stream, "account/8");
    private final AggregateId id;
    private final Aggregate<long[], Record> account =
            new Aggregate<>(EventCodecTest.JACKSON, () -> new long[1], this::evolve)
                    .withCopy(long[]::clone);

    AggregateTest(boolean bySubject) {
        id = bySubject ? AggregateId.ofSubject(stream, "account/7") : AggregateId.ofStream(stream);
    }

    @AfterEach
    void close() {
        client.close();
    }

    private long[] evolve(long[] balance, Record event) {
        evolved.incrementAndGet();
        balance[0] += ((Deposited) event).amount();
        return balance;
    }

    private Snapshot<long[]> deposit(int count) {
        return account.execute(client, id, state -> Collections.nCopies(count, new Deposited(1)));
    }

    private void expectBalance(Snapshot<long[]> saved, long balance, int events) {
        evolved.set(0);
        assertEquals(balance, account.load(client, id, saved).state()[0]);
        assertEquals(events, evolved.get());
    }

    /** A load reads every page. From a saved snapshot, it applies only new events, to a copy. */
    @Test
    void pagesAndResumes() throws Exception {
        deposit(0);
        String json = JSON.writeValueAsString(deposit(2100));
        Snapshot<long[]> saved = JSON.readValue(json, new TypeReference<>() {});
        account.execute(client, id, saved, state -> List.of(new Deposited(2)));
        expectBalance(saved, 2102, 1);
        expectBalance(null, 2102, 2101);
    }

    /** A repeated request succeeds and reports the first commit. Events have metadata. */
    @Test
    void repeatsARequest() throws Exception {
        var command = CommandOptions.DEFAULT.withRequestId("r").withMetadata("{\"by\": 7}");
        var first =
                account.executeWith(
                        client, id, command, state -> Collections.nCopies(2, new Deposited(1)));
        assertFalse(first.repeated());
        Page page = client.read(stream, ReadOptions.DEFAULT.withFilter(EventFilter.ALL));
        assertEquals(2, page.size());
        for (Event event : page) {
            assertEquals(first.commitPosition(), event.position());
            assertEquals(7, JSON.readTree(event.metadata().orElseThrow()).get("by").asInt());
        }
        for (Snapshot<long[]> saved : Arrays.asList(null, deposit(1))) {
            var again = account.executeWith(client, id, saved, command, AggregateTest::reject);
            assertTrue(again.repeated());
            assertEquals(first.commitPosition(), again.commitPosition());
            assertEquals(3, again.snapshot().state()[0]);
        }
    }

    private static List<Deposited> reject(long[] balance) {
        throw new IllegalStateException("a repeat must not fail");
    }

    /** A decision on a stale snapshot leaves no trace, in the result or in that snapshot. */
    @Test
    void keepsAStaleSnapshotIntact() {
        Snapshot<long[]> saved = deposit(5);
        deposit(1);
        evolved.set(0);
        var done = account.execute(client, id, saved, state -> List.of(new Deposited(2)));
        assertEquals(5, saved.state()[0]);
        assertEquals(8, done.state()[0]);
        // Both decisions are applied, and between them only the event that the snapshot lacks.
        assertEquals(3, evolved.get());
    }

    /** A snapshot that release 0.1.1 saved has no version, and is loaded again. */
    @Test
    void reloadsASnapshotWithoutVersion() throws Exception {
        ObjectNode json = JSON.valueToTree(deposit(3));
        json.remove(List.of("historyVersion", "whole"));
        expectBalance(JSON.readValue(json.toString(), new TypeReference<>() {}), 3, 3);
    }

    private static List<Deposited> withdraw(long balance, Phaser loaded) {
        if (balance == 5) {
            loaded.arriveAndAwaitAdvance();
        }
        return balance == 0 ? List.of() : List.of(new Deposited(-1));
    }

    /** Concurrent withdrawals never overdraw the account. */
    @Test
    void serializesCommands() {
        deposit(5);
        Phaser loaded = new Phaser(8);
        Runnable command = () -> account.execute(client, id, state -> withdraw(state[0], loaded));
        Stream.generate(() -> CompletableFuture.runAsync(command, task -> new Thread(task).start()))
                .limit(8)
                .toList()
                .forEach(CompletableFuture::join);
        expectBalance(null, 0, 10);
    }

    private void interfere(AggregateId target, Runnable during) {
        attempts.set(0);
        var bounded = account.withMaxAttempts(5);
        bounded.execute(
                client,
                target,
                state -> {
                    attempts.incrementAndGet();
                    during.run();
                    return List.of(new Deposited(1));
                });
    }

    /** Only the append's conflicts are retried, and other subjects cause none. */
    @Test
    void boundsItsRetries() {
        assertThrows(OffsetMismatchException.class, () -> interfere(id, () -> deposit(1)));
        assertEquals(5, attempts.get());
        interfere(other, () -> deposit(1));
        assertEquals(1, attempts.get());
        assertThrows(ClosedException.class, () -> interfere(id, client::close));
        assertEquals(1, attempts.get());
    }

    /** Invalid arguments append nothing, and an undecodable event is reported with its stream. */
    @Test
    void rejectsMistakes() {
        Snapshot<long[]> saved = deposit(1);
        CommandOptions notJson = CommandOptions.DEFAULT.withMetadata("{");
        List<Executable> mistakes =
                List.of(
                        () -> AggregateId.ofSubject(stream, ""),
                        () -> account.withMaxAttempts(0),
                        () -> CommandOptions.DEFAULT.withRequestId(""),
                        () ->
                                account.executeWith(
                                        client, id, notJson, s -> List.of(new Deposited(1))),
                        () -> account.load(client, other, saved),
                        () -> account.withCopy(null).load(client, id, saved),
                        () -> account.execute(client, id, s -> List.of(new Deposited(1), stream)));
        mistakes.forEach(mistake -> assertThrows(InvalidArgumentException.class, mistake));
        client.append(stream, NewEvent.of("").withSubject("account/7"));
        EventDecodeException failure = assertThrows(EventDecodeException.class, () -> deposit(1));
        assertEquals(stream, failure.streamId().orElseThrow());
        assertEquals(1, failure.offset());
    }

    /** With a data class, loading a missing name creates nothing, and the first command does. */
    @Test
    void firstCommandCreatesStream() {
        AggregateId named =
                id.subject == null
                        ? AggregateId.ofStream("new")
                        : AggregateId.ofSubject("new", id.subject);
        var creating = account.withCreateStream(DataClass.PHI);
        Snapshot<long[]> empty = creating.load(client, named);
        assertThrows(StreamNotFoundException.class, () -> account.load(client, named));
        var saved = creating.execute(client, named, empty, state -> List.of(new Deposited(5)));
        assertEquals(5, account.load(client, named, saved).state()[0]);
        assertEquals(1, evolved.get());
        assertEquals(DataClass.PHI, client.stream("new").dataClass());
    }
}

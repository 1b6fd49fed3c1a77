package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.function.Consumer;
import java.util.stream.IntStream;

/** Tests of clients that act for a person. */
class ActingTest {
    private static final EventFilter ALL = EventFilter.ALL;
    private static final List<byte[]> ONE = List.of(new byte[1]);

    private final KimberliteClient client = KimberliteClient.connect("memory:");
    private final StreamId stream = client.createStream("s", DataClass.PHI);

    @AfterEach
    void close() {
        client.close();
    }

    /** Every way to write records the person, also through clients with other options. */
    @Test
    void everyWriteNamesThePerson() {
        KimberliteClient ann = client.actingFor("bob").actingFor("ann", "care");
        List<StreamAppend> appends = List.of(StreamAppend.of(stream, ONE));
        long producer = ann.openProducer();
        ann.append(stream, ONE);
        ann.withTimeout(Duration.ofDays(1)).append(stream, NewEvent.of("a").withType("t"));
        ann.append(
                stream,
                List.of(NewEvent.of("a")),
                AppendOptions.DEFAULT.withKey(new AppendKey(producer, 1)));
        ann.transact(appends, List.of());
        ann.transact(appends, List.of(), AppendOptions.DEFAULT.withKey(new AppendKey(producer, 2)));
        ann.async().append(stream, ONE).join();
        client.async().actingFor("ann", "care").transact(appends, List.of()).join();
        assertEquals(
                Collections.nCopies(7, "ann care"),
                client.events(stream, ReadOptions.DEFAULT.withFilter(ALL))
                        .map(
                                event ->
                                        event.actingFor().orElse("")
                                                + " "
                                                + event.purpose().orElse(""))
                        .toList());
    }

    /** Every way to read is audited with the person. */
    @Test
    void everyReadNamesThePerson() {
        client.append(stream, ONE);
        String sql = "SELECT data FROM s";
        List<Consumer<KimberliteClient>> reads =
                List.of(
                        c -> c.read(stream),
                        c -> c.read(stream, ReadOptions.DEFAULT.withMaxEvents(1).withFilter(ALL)),
                        c ->
                                c.withStaleReads()
                                        .events(stream, ReadOptions.DEFAULT)
                                        .forEach(Event::size),
                        c ->
                                c.events(stream, ReadOptions.DEFAULT.withFilter(ALL))
                                        .forEach(Event::size),
                        c ->
                                c.forEachPage(
                                        stream, ReadOptions.DEFAULT.withMaxEvents(1), page -> {}),
                        c -> first(c.subscribe(stream, SubscribeOptions.DEFAULT)),
                        c -> first(c.subscribe(stream, SubscribeOptions.DEFAULT.withFilter(ALL))),
                        c -> first(c.follow(SubscribeOptions.DEFAULT.withFilter(ALL))),
                        c -> first(c.reader("r", SubscribeOptions.DEFAULT.withFilter(ALL))),
                        c -> c.query(sql),
                        c -> c.queryCursor(sql, List.of()).forEach(row -> {}),
                        c -> c.verifyLocally(stream),
                        c -> c.async().read(stream, ReadOptions.DEFAULT.withMaxEvents(1)).join(),
                        c -> Collector.all(c.async().events(stream, ReadOptions.DEFAULT)));
        List<String> users = IntStream.range(0, reads.size()).mapToObj(i -> "user" + i).toList();
        for (int i = 0; i < reads.size(); i++) {
            reads.get(i).accept(client.actingFor(users.get(i)));
        }
        String audit =
                "SELECT text ->> 'acting_for' FROM _audit WHERE text ->> 'event' LIKE '%_started'";
        assertEquals(
                users,
                client.query(audit).stream().map(row -> row.getString(0)).distinct().toList());
    }

    private static void first(Subscription subscription) {
        try (subscription) {
            subscription.iterator().next();
        }
    }

    /** Closing it ends only its own further calls. */
    @Test
    void closingEndsNothingElse() {
        KimberliteClient ann = client.actingFor("ann");
        try (NamedReader reader = ann.reader("r", SubscribeOptions.DEFAULT.withFilter(ALL))) {
            ann.close();
            assertThrows(ClosedException.class, () -> ann.read(stream));
            client.append(stream, ONE);
            reader.commit(reader.iterator().next());
        }
    }

    /** It keeps a client open to which nothing else refers. */
    @Test
    void itKeepsItsParent() {
        KimberliteClient parent = KimberliteClient.connect("memory:");
        WeakReference<Connection> connection =
                new WeakReference<>(parent.operations().connection());
        KimberliteClient ann = parent.actingFor("bob").actingFor("ann");
        parent = null;
        System.gc();
        assertNotNull(connection.get());
        assertEquals(List.of(), ann.streams());
        connection.get().close();
        assertThrows(ClosedException.class, ann::streams);
    }

    /** The handle of one that was never closed is released after it is collected. */
    @Test
    void theCleanerReleasesIt() {
        long handle = client.actingFor("ann").operations().connection().handle();
        assertThrows(
                ClosedException.class,
                () -> {
                    while (true) {
                        Native.actingClose(
                                Failure.check(Native.actingFor(handle, new byte[] {'a'}, null)));
                        System.gc();
                    }
                });
    }
}

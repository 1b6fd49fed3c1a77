import com.fasterxml.jackson.databind.ObjectMapper;
import com.kimberlite.Aggregate;
import com.kimberlite.AggregateId;
import com.kimberlite.ConsumeOptions;
import com.kimberlite.DataClass;
import com.kimberlite.EraseSubjectOptions;
import com.kimberlite.Event;
import com.kimberlite.EventCodec;
import com.kimberlite.EventRange;
import com.kimberlite.JacksonFormat;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.RemovalNotice;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** Typed events, a command, and three workers that keep a read model. It needs Jackson. */
final class Service {
    private Service() {}

    // cut-begin define
    sealed interface Change {
        long amount();
    }

    record Deposited(long amount) implements Change {}

    record Withdrawn(long amount) implements Change {}

    static long evolve(long balance, Change event) {
        return event instanceof Deposited ? balance + event.amount() : balance - event.amount();
    }

    static List<Change> withdraw(long balance, long amount) {
        if (balance < amount) {
            throw new IllegalStateException("insufficient funds");
        }
        return List.of(new Withdrawn(amount));
    }

    static final EventCodec<Change> CODEC =
            new EventCodec<Change>(JacksonFormat.of(new ObjectMapper()))
                    .withType("deposited", Deposited.class)
                    .withType("withdrawn", Withdrawn.class);
    static final Aggregate<Long, Change> ACCOUNT =
            new Aggregate<>(CODEC, () -> 0L, Service::evolve).withCreateStream(DataClass.NON_PHI);

    // cut-end

    // cut-begin consume
    record Key(long streamId, long offset) {}

    static final Map<Key, Long> ROWS = new ConcurrentHashMap<>();

    static void store(Change change, Event event) {
        ROWS.put(new Key(event.streamId().value(), event.offset()), evolve(0, change));
    }

    static void forget(RemovalNotice notice) {
        for (EventRange removed : notice.ranges()) {
            for (long offset = removed.firstOffset(); offset < removed.endOffset(); offset++) {
                ROWS.remove(new Key(notice.streamId().value(), offset));
            }
        }
    }

    static void work(KimberliteClient client) {
        var options = ConsumeOptions.DEFAULT.withOnRemoval(Service::forget).withMaxAttempts(3);
        client.consume("statements", options, CODEC.handler(Service::store));
    }

    // cut-end

    private static void testWithoutDatabase() {
        Change change = withdraw(100, 30).get(0);
        store(change, Event.recorded(CODEC.encode(change), "accounts", 7, 0));
        if (ROWS.remove(new Key(1, 7)) != -30) {
            throw new AssertionError("the withdrawal was not recorded");
        }
    }

    private static int parked(KimberliteClient client) {
        return client.groupStatus("statements").parked().size();
    }

    private static void demonstrate(KimberliteClient client) throws InterruptedException {
        for (String subject : List.of("account/1", "account/2", "account/3")) {
            // cut-begin execute
            AggregateId id = AggregateId.ofSubject("accounts", subject);
            ACCOUNT.execute(client, id, balance -> List.of(new Deposited(100)));
            ACCOUNT.execute(client, id, balance -> withdraw(balance, 30));
            // cut-end
        }
        NewEvent poison = NewEvent.of("not JSON").withType("deposited").withSubject("account/1");
        client.append("accounts", poison);
        while (ROWS.size() < 6 || parked(client) < 1) {
            Thread.sleep(10);
        }
        client.eraseSubject("ticket-1", "account/2", EraseSubjectOptions.DEFAULT);
        while (ROWS.size() > 4) {
            Thread.sleep(10);
        }
        long total = ROWS.values().stream().reduce(0L, Long::sum);
        int parked = parked(client);
        System.out.println("rows: " + ROWS.size() + ", total: " + total + ", parked: " + parked);
    }

    public static void main(String[] arguments) throws InterruptedException {
        testWithoutDatabase();
        try (KimberliteClient client = KimberliteClient.connect("memory:?allow_removal")) {
            ExecutorService workers = Executors.newFixedThreadPool(3);
            try {
                for (int i = 0; i < 3; i++) {
                    workers.execute(() -> work(client));
                }
                demonstrate(client);
            } finally {
                workers.shutdownNow();
                workers.awaitTermination(1, TimeUnit.MINUTES);
            }
        }
    }
}

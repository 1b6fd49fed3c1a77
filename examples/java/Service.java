import com.fasterxml.jackson.databind.ObjectMapper;
import com.kimberlite.Aggregate;
import com.kimberlite.AggregateId;
import com.kimberlite.CommandOptions;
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

import java.nio.charset.StandardCharsets;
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
    /** Each event has its own row, so that a repeated delivery changes nothing. */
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

    private static void depositAndWithdraw(KimberliteClient client, String subject) {
        // cut-begin execute
        AggregateId id = AggregateId.ofSubject("accounts", subject);
        ACCOUNT.execute(client, id, balance -> List.of(new Deposited(100)));
        // With a request id, the command is safe to repeat, such as after a timeout.
        byte[] body = "{\"withdraw\": 30}".getBytes(StandardCharsets.UTF_8);
        var request = CommandOptions.DEFAULT.withRequestId("withdrawal-1").withFingerprint(body);
        var done = ACCOUNT.executeWith(client, id, request, balance -> withdraw(balance, 30));
        client.waitForReader("statements", done.commitPosition());
        // cut-end
        if (!ACCOUNT.executeWith(client, id, request, balance -> withdraw(balance, 30))
                .repeated()) {
            throw new AssertionError("the withdrawal was applied twice");
        }
    }

    private static void demonstrate(KimberliteClient client) {
        depositAndWithdraw(client, "account/1");
        depositAndWithdraw(client, "account/2");
        NewEvent poison = NewEvent.of("not JSON").withType("deposited").withSubject("account/1");
        client.append("accounts", poison);
        client.eraseSubject("ticket-1", "account/2", EraseSubjectOptions.DEFAULT);
        // The wait for this command also covers the parking and the erasure, which precede it.
        depositAndWithdraw(client, "account/3");
        long total = ROWS.values().stream().reduce(0L, Long::sum);
        int parked = client.groupStatus("statements").parked().size();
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

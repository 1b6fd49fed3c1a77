import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.kimberlite.Aggregate;
import com.kimberlite.AggregateId;
import com.kimberlite.DataClass;
import com.kimberlite.EventCodec;
import com.kimberlite.EventFormat;
import com.kimberlite.KimberliteClient;
import com.kimberlite.StreamId;

import java.util.List;

/** Typed events, and a command that loads a state, decides and appends. It needs Jackson. */
final class Aggregates {
    private Aggregates() {}

    // cut-begin define
    sealed interface Change {
        long amount();
    }

    record Deposited(long amount) implements Change {}

    record Withdrawn(long amount) implements Change {}

    static long evolve(long balance, Change event) {
        return event instanceof Deposited ? balance + event.amount() : balance - event.amount();
    }

    static final ObjectMapper JSON =
            new ObjectMapper().enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS);
    static final EventCodec<Change> CODEC =
            new EventCodec<Change>(EventFormat.records(JSON::readValue, JSON::writeValueAsString))
                    .withType("deposited", Deposited.class)
                    .withType("withdrawn", Withdrawn.class);
    static final Aggregate<Long, Change> ACCOUNT =
            new Aggregate<>(CODEC, () -> 0L, Aggregates::evolve);

    // cut-end

    private static void withdraw(KimberliteClient client, StreamId accounts) {
        // cut-begin execute
        ACCOUNT.execute(
                client,
                AggregateId.ofSubject(accounts, "account/7"),
                balance -> {
                    if (balance < 30) {
                        throw new IllegalStateException("insufficient funds");
                    }
                    return List.of(new Withdrawn(30));
                });
        // cut-end
    }

    public static void main(String[] arguments) {
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            StreamId accounts = client.createStream("accounts", DataClass.NON_PHI);
            AggregateId id = AggregateId.ofSubject(accounts, "account/7");
            ACCOUNT.execute(client, id, balance -> List.of(new Deposited(100)));
            withdraw(client, accounts);
            System.out.println("balance: " + ACCOUNT.load(client, id).state());
        }
    }
}

import com.kimberlite.AppendOptions;
import com.kimberlite.CreateIndexOptions;
import com.kimberlite.DataClass;
import com.kimberlite.ErrorReason;
import com.kimberlite.InvalidArgumentException;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.StreamAppend;
import com.kimberlite.StreamId;
import com.kimberlite.StreamOffset;

import java.nio.file.Path;
import java.util.List;

/**
 * Appends to several streams, all or nothing.
 *
 * <p>Arguments: [ADDRESS [TOKEN CA_FILE]].
 */
final class Transactions {
    private Transactions() {}

    private static void order(KimberliteClient client) {
        StreamId stock = client.createStream("stock", DataClass.NON_PHI);
        StreamId orders = client.createStream("orders", DataClass.NON_PHI);
        // cut-begin order
        long seen = client.stream(stock).nextOffset();
        client.transact(
                StreamAppend.of(stock, NewEvent.of("{\"item\": 7, \"change\": -1}")).at(seen),
                StreamAppend.of(orders, NewEvent.of("{\"item\": 7}")));
        // cut-end
    }

    private static void transfer(KimberliteClient client) {
        StreamId from = client.createStream("account-1", DataClass.NON_PHI);
        StreamId to = client.createStream("account-2", DataClass.NON_PHI);
        StreamId frozen = client.createStream("frozen", DataClass.NON_PHI);
        // cut-begin transfer
        long fromEnd = client.stream(from).nextOffset();
        long toEnd = client.stream(to).nextOffset();
        long frozenEnd = client.stream(frozen).nextOffset();
        client.transact(
                List.of(
                        StreamAppend.of(from, NewEvent.of("-30")).at(fromEnd),
                        StreamAppend.of(to, NewEvent.of("30")).at(toEnd)),
                List.of(new StreamOffset(frozen, frozenEnd)));
        // cut-end
    }

    private static void register(KimberliteClient client) {
        StreamId users = client.createStream("users", DataClass.NON_PHI);
        // cut-begin unique
        client.createIndex("users", "email", CreateIndexOptions.DEFAULT.withUnique(true));
        NewEvent registered = NewEvent.of("{\"email\": \"ann@example.com\"}");
        for (String user : List.of("user/1", "user/2")) {
            try {
                client.append(users, List.of(registered.withSubject(user)), AppendOptions.DEFAULT);
            } catch (InvalidArgumentException e) {
                if (e.reason() != ErrorReason.VALUE_TAKEN) {
                    throw e;
                }
                System.out.println("the address is taken");
            }
        }
        // cut-end
    }

    public static void main(String[] arguments) {
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(arguments.length > 0 ? arguments[0] : "memory:");
        if (arguments.length > 2) {
            builder.authToken(arguments[1]).tlsCaFile(Path.of(arguments[2]));
        }
        try (KimberliteClient client = builder.connect()) {
            order(client);
            transfer(client);
            register(client);
        }
    }
}

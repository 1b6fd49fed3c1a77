import com.kimberlite.KimberliteClient;

import java.nio.file.Path;

/**
 * Connects to a cluster. The client finds the leader and follows it after a failover.
 *
 * <p>Arguments: [ADDRESS,ADDRESS,ADDRESS [TOKEN CA_FILE]].
 */
final class Cluster {
    private Cluster() {}

    public static void main(String[] arguments) {
        String[] members = (arguments.length > 0 ? arguments[0] : "memory:").split(",");
        String token = arguments.length > 2 ? arguments[1] : "";
        Path caFile = Path.of(arguments.length > 2 ? arguments[2] : "");
        // cut-begin connect
        // members: tls://db1.internal:5432, tls://db2.internal:5432 and tls://db3.internal:5432
        try (KimberliteClient client =
                KimberliteClient.builder()
                        .addresses(members)
                        .authToken(token)
                        .tlsCaFile(caFile)
                        .connect()) {
            System.out.println("connected: " + client.streams().size() + " streams");
        }
        // cut-end
    }
}

import com.kimberlite.KimberliteClient;

import java.nio.file.Path;

/**
 * Connects to a cluster. The client finds the leader and follows it after a failover.
 *
 * <p>Arguments: ADDRESS ADDRESS ADDRESS TOKEN CA_FILE.
 */
final class Cluster {
    private Cluster() {}

    private static void connect(
            String first, String second, String third, String token, Path caFile) {
        // cut-begin connect
        try (KimberliteClient client =
                KimberliteClient.builder()
                        .addresses(first, second, third) // such as tls://db1.example.com
                        .authToken(token)
                        .tlsCaFile(caFile)
                        .connect()) {
            System.out.println("connected: " + client.streams().size() + " streams");
        }
        // cut-end
    }

    public static void main(String[] arguments) {
        if (arguments.length != 5) {
            System.err.println("usage: Cluster ADDRESS ADDRESS ADDRESS TOKEN CA_FILE");
            System.exit(2);
        }
        connect(arguments[0], arguments[1], arguments[2], arguments[3], Path.of(arguments[4]));
    }
}

import com.kimberlite.DataClass;
import com.kimberlite.EraseSubjectOptions;
import com.kimberlite.EraseSubjectsOptions;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.PermissionDeniedException;
import com.kimberlite.PlaceHoldOptions;
import com.kimberlite.Proofs;
import com.kimberlite.RemovalStatusOptions;
import com.kimberlite.SetPolicyOptions;
import com.kimberlite.StreamId;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;

/**
 * Retention, legal holds, proofs, a denied call and erasure.
 *
 * <p>First run {@code kimberlite key new --signing clinic.example/db sign.key > sign.pub}.
 */
final class Governance {
    private Governance() {}

    private static void retain(KimberliteClient client, StreamId invoices) {
        // cut-begin retain
        client.setPolicy(
                SetPolicyOptions.DEFAULT
                        .withStream(invoices)
                        .withKeepFor(Duration.ofDays(2192))
                        .withLocked(true));
        client.placeHold("case-12", PlaceHoldOptions.DEFAULT.withSubject("patient/7"));
        // Release the hold when the case closes.
        client.releaseHold("case-12");
        // cut-end
    }

    private static void prove(KimberliteClient client, StreamId visits, String publicKey) {
        // cut-begin prove
        String origin = client.signedCheckpoint().lines().findFirst().orElseThrow();
        String proof = client.prove(visits, 0);
        // The recipient needs no database.
        var proven = Proofs.verifyProof(proof, publicKey, origin);
        System.out.println("proven: " + proven.streamName() + " " + proven.subject());
        // cut-end
    }

    private static void eraseWithoutPermission(KimberliteClient service) {
        // cut-begin denied
        KimberliteClient user = service.actingFor("user/42", "support");
        try {
            user.eraseSubject("request-81", "patient/7", EraseSubjectOptions.DEFAULT);
        } catch (PermissionDeniedException e) {
            System.out.println("denied: ask an administrator");
        }
        // cut-end
    }

    private static void erase(KimberliteClient client) {
        // cut-begin erase
        var subjects = List.of("patient/7");
        var outcome = client.eraseSubjects("request-81", subjects, EraseSubjectsOptions.DEFAULT);
        var receipt = outcome.receipt();
        System.out.println(receipt.erased() + " erased, " + receipt.kept() + " kept");
        var status = client.removalStatus(RemovalStatusOptions.DEFAULT.withReference("request-81"));
        if (status.isRemoved()) {
            System.out.println("removed from every member");
        }
        // cut-end
    }

    private static StreamId seed(KimberliteClient client, String name) {
        StreamId stream = client.createStream(name, DataClass.PHI);
        client.append(stream, NewEvent.of("check-up").withSubject("patient/7"));
        return stream;
    }

    public static void main(String[] arguments) throws IOException {
        String address = "memory:clinic?allow_removal=true&signing_key_file=sign.key";
        // The second client lacks allow_removal, as admin tokens do by default.
        try (var client = KimberliteClient.builder().addresses(address).connect();
                var service = KimberliteClient.builder().addresses("memory:clinic").connect()) {
            retain(client, seed(client, "invoices"));
            prove(client, seed(client, "visits"), Files.readString(Path.of("sign.pub")));
            eraseWithoutPermission(service);
            erase(client);
        }
    }
}

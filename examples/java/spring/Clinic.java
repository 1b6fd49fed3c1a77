package clinic;

import com.kimberlite.ConnectionFailedException;
import com.kimberlite.DataClass;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

import java.time.Duration;
import java.util.List;

/** A web service for Spring Boot 3 or 4. The project in sdks/java/hosts builds and tests it. */
// cut-begin application
@SpringBootApplication
public class Clinic {
    public static void main(String[] arguments) {
        SpringApplication.run(Clinic.class, arguments);
    }

    /** Spring closes this bean at shutdown, after the running requests have finished. */
    @Bean
    KimberliteClient kimberlite(
            @Value("${kimberlite.address}") String address,
            @Value("${kimberlite.token}") String token) {
        return KimberliteClient.builder()
                .addresses(address)
                .authToken(token)
                .connectOnFirstUse(true)
                .timeout(Duration.ofSeconds(5))
                .connect();
    }

    @RestController
    static class Visits {
        record Visit(long id, String reason) {}

        private final KimberliteClient client;

        Visits(KimberliteClient client) {
            this.client = client;
        }

        @PostMapping("/patients/{patient}/visits")
        long add(@PathVariable String patient, @RequestBody String json) {
            // This returns the stream if it exists. At startup, the server may still be down.
            var visits = client.createStream("visits", DataClass.PHI);
            return client.append(visits, NewEvent.of(json).withSubject(patient)).firstOffset();
        }

        @GetMapping("/patients/{patient}/visits")
        List<Visit> list(@PathVariable String patient) {
            String sql = "SELECT id, data ->> 'reason' AS reason FROM visits WHERE subject = ?";
            return client.query(sql, List.of(patient), Visit.class);
        }

        @ExceptionHandler(ConnectionFailedException.class)
        @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
        String unavailable() {
            return "The database is unavailable.";
        }
    }
}
// cut-end

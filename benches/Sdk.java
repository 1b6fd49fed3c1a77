import static java.nio.charset.StandardCharsets.UTF_8;

import com.kimberlite.AppendOptions;
import com.kimberlite.DataClass;
import com.kimberlite.Event;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.Page;
import com.kimberlite.ReadOptions;
import com.kimberlite.Row;
import com.kimberlite.RowCursor;
import com.kimberlite.StreamId;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.LongAdder;
import java.util.stream.Stream;

/**
 * The Java SDK's benchmark program; it has the commands of src/bin/throughput.rs. Additional
 * commands are {@code zero} (pages in the library's memory) and {@code events} (an object and a
 * copy of the data for each event).
 *
 * <p>With {@code --async}, single calls return futures that are joined.
 */
final class Sdk {
    private static final List<byte[]> EVENTS = Collections.nCopies(1000, new byte[100]);
    private static final byte[] ONE = new byte[100];
    private final ReadOptions largePages = ReadOptions.DEFAULT.withMaxEvents(10_000);
    private final ReadOptions firstEvent = ReadOptions.DEFAULT.withMaxEvents(1);

    /** The warm-up time of each workload on each backend, after which its code is compiled. */
    private static final long WARM_UP_NS = 1_000_000_000L;

    private final KimberliteClient client;
    private final StreamId stream;
    private final String address;
    private final String name;
    private final boolean async;

    private static final Set<String> compiled = new HashSet<>();

    private static final List<NewEvent> typedEvents = new ArrayList<>();
    private final List<Page> held = new ArrayList<>();

    private Sdk(KimberliteClient client, String address, String name, boolean async) {
        this.address = address;
        this.client = client;
        this.stream = client.createStream(name, DataClass.NON_PHI);
        this.name = name;
        this.async = async;
    }

    private long append(StreamId stream, int batches) {
        for (int i = 0; i < batches; i++) {
            client.append(stream, EVENTS);
        }
        return (long) batches * EVENTS.size();
    }

    private long typed(StreamId stream, int batches) {
        for (int i = 0; i < batches; i++) {
            client.append(stream, typedEvents, AppendOptions.DEFAULT);
        }
        return (long) batches * typedEvents.size();
    }

    private long hold() {
        ReadOptions options = largePages.withZeroCopy(true);
        long count = 0;
        while (true) {
            Page page = client.read(stream, options.withFromOffset(count));
            if (page.isEmpty()) {
                System.gc();
                return count;
            }
            held.add(page);
            count += page.size();
        }
    }

    private long pages() {
        return client.pages(stream, largePages)
                .mapToLong(page -> page.data().remaining() / 100)
                .sum();
    }

    private long zero() {
        LongAdder events = new LongAdder();
        client.forEachPage(stream, largePages, page -> events.add(page.data().remaining() / 100));
        return events.sum();
    }

    private long events() {
        try (Stream<Event> events = client.events(stream, largePages)) {
            return events.mapToLong(event -> event.data().length / 100).sum();
        }
    }

    private long query() {
        long rows = 0;
        String sql = "SELECT id, timestamp, data FROM " + name;
        try (RowCursor<Row> cursor = client.queryCursor(sql, List.of())) {
            for (Row row : cursor) {
                rows +=
                        row.getLong(0) >= 0 && row.getLong(1) > 0 && row.getBytes(2).length > 0
                                ? 1
                                : 0;
            }
        }
        return rows;
    }

    private void once(String what, StreamId stream) {
        if (what.equals("append")) {
            if (async) {
                client.async().append(stream, ONE).join();
            } else {
                client.append(stream, ONE);
            }
        } else if (async) {
            client.async().read(stream, firstEvent).join();
        } else {
            client.read(stream, firstEvent);
        }
    }

    private String latency(String what, int count) {
        // In a long-running program the code is compiled. The warm-up uses its own stream, so that
        // the measured one stays as long as the Rust program's.
        if (compiled.add("latency " + what)) {
            StreamId other = client.createStream("compiled", DataClass.NON_PHI);
            for (int i = 0; i < 20_000; i++) {
                once(what, other);
            }
        }
        for (int i = 0; i < count / 10; i++) {
            once(what, stream);
        }
        long[] times = new long[count];
        for (int i = 0; i < count; i++) {
            long start = System.nanoTime();
            once(what, stream);
            times[i] = System.nanoTime() - start;
        }
        Arrays.sort(times);
        return times[(count - 1) / 2] / 1e3 + " " + times[(int) ((count - 1) * 0.99)] / 1e3;
    }

    private String answer(String[] words) {
        if (words[0].equals("latency")) {
            return latency(words[1], Integer.parseInt(words[2]));
        }
        if (words[0].equals("hold")) {
            return String.valueOf(hold());
        }
        while (Arrays.asList(words).contains("typed") && typedEvents.size() < EVENTS.size()) {
            String subject = "patient/" + typedEvents.size();
            typedEvents.add(NewEvent.of(ONE).withType("visit.recorded").withSubject(subject));
        }
        if (compiled.add(words[0] + " " + address)) {
            for (long start = System.nanoTime(); System.nanoTime() - start < WARM_UP_NS; ) {
                warmUp(words);
            }
        }
        long start = System.nanoTime();
        long done = work(words, stream);
        return String.valueOf(done / ((System.nanoTime() - start) / 1e9));
    }

    /** Keeps the measured stream, and a database in memory, as large as the Rust program's. */
    private void warmUp(String[] words) {
        if (address.equals("memory:") && List.of("append", "typed").contains(words[0])) {
            try (KimberliteClient scratch = KimberliteClient.connect(address)) {
                Sdk other = new Sdk(scratch, address, "warm_up", async);
                other.work(words, other.stream);
            }
        } else {
            work(words, client.createStream("warm_up", DataClass.NON_PHI));
        }
    }

    private long fourCallers(String[] words, StreamId appendTo) {
        Executor ownThread = task -> new Thread(task).start();
        List<CompletableFuture<Long>> callers = new ArrayList<>();
        while (callers.size() < 4) {
            callers.add(CompletableFuture.supplyAsync(() -> work(words, appendTo), ownThread));
        }
        return callers.stream().mapToLong(CompletableFuture::join).sum();
    }

    private long work(String[] words, StreamId appendTo) {
        return switch (words[0]) {
            case "four" -> fourCallers(Arrays.copyOfRange(words, 1, words.length), appendTo);
            case "append" -> append(appendTo, Integer.parseInt(words[1]));
            case "typed" -> typed(appendTo, Integer.parseInt(words[1]));
            case "pages" -> pages();
            case "zero" -> zero();
            case "events" -> events();
            case "query" -> query();
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        };
    }

    public static void main(String[] arguments) throws IOException {
        boolean async = List.of(arguments).contains("--async");
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        Sdk work = null;
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            if (words[0].equals("open")) {
                if (work != null) {
                    work.client.close();
                }
                KimberliteClient.Builder builder = KimberliteClient.builder().addresses(words[1]);
                if (!words[2].equals("-")) {
                    builder.authToken(words[2]);
                }
                work = new Sdk(builder.connect(), words[1], words[3], async);
                System.out.println(0);
            } else {
                if (work == null) {
                    work = new Sdk(KimberliteClient.connect("memory:"), "memory:", "events", async);
                }
                System.out.println(work.answer(words));
            }
        }
        if (work != null) {
            work.client.close();
        }
    }
}

import com.kimberlite.AppendOptions;
import com.kimberlite.AppendResult;
import com.kimberlite.DataClass;
import com.kimberlite.EventFilter;
import com.kimberlite.KimberliteClient;
import com.kimberlite.NewEvent;
import com.kimberlite.OffsetMismatchException;
import com.kimberlite.Page;
import com.kimberlite.ReadOptions;
import com.kimberlite.RepeatReport;
import com.kimberlite.StreamId;
import com.kimberlite.SubjectCondition;
import com.kimberlite.SubscribeOptions;
import com.kimberlite.Subscription;
import com.kimberlite.SubscriptionState;

import java.time.Duration;
import java.util.List;

/** Retries an append safely, appends on a condition, reads backwards and detects catching up. */
final class Consumers {
    private Consumers() {}

    private static void check(boolean holds) {
        if (!holds) {
            throw new AssertionError();
        }
    }

    private static void deposit(KimberliteClient client, StreamId ledger) {
        // cut-begin idempotent
        NewEvent deposit = NewEvent.of("100").withSubject("account/7").withEventId("deposit-1");
        AppendOptions once = AppendOptions.DEFAULT.withIdempotent(true);
        AppendResult first = client.append(ledger, List.of(deposit), once);
        var report = new RepeatReport();
        var repeat = client.append(ledger, List.of(deposit), once.withRepeatReport(report));
        check(report.repeated()); // nothing was appended
        // cut-end
        check(repeat.equals(first));
    }

    private static void withdraw(KimberliteClient client, StreamId ledger) {
        // cut-begin condition
        EventFilter account = EventFilter.ALL.withSubjects("account/7");
        ReadOptions newest = ReadOptions.DEFAULT.withBackwards(true).withMaxEvents(1);
        Page latest = client.read(ledger, newest.withFilter(account));
        SubjectCondition unchanged = new SubjectCondition("account/7", latest.streamEndOffset());
        List<NewEvent> withdrawal = List.of(NewEvent.of("-30").withSubject("account/7"));
        client.append(ledger, withdrawal, AppendOptions.DEFAULT.withConditions(unchanged));
        // cut-end
        try {
            client.append(ledger, withdrawal, AppendOptions.DEFAULT.withConditions(unchanged));
            throw new AssertionError("the condition no longer holds");
        } catch (OffsetMismatchException e) {
            check(e.streamId().orElseThrow().equals(ledger));
        }
    }

    private static void latest(KimberliteClient client, StreamId ledger) {
        // cut-begin backwards
        ReadOptions newestFirst = ReadOptions.DEFAULT.withBackwards(true).withMaxEvents(1);
        Page newest = client.read(ledger, newestFirst);
        Page older = client.read(ledger, newestFirst.withBeforeOffset(newest.resumeOffset()));
        // cut-end
        check(newest.get(0).text().equals("-30") && older.get(0).text().equals("100"));
    }

    private static void catchUp(KimberliteClient client, StreamId ledger) {
        // cut-begin state
        SubscribeOptions options = SubscribeOptions.DEFAULT.withOnState(System.out::println);
        try (Subscription subscription = client.subscribe(ledger, options)) {
            int events = 0;
            while (subscription.state() != SubscriptionState.CAUGHT_UP) {
                events += subscription.nextPage(Duration.ofMillis(100)).map(Page::size).orElse(0);
            }
            System.out.println("caught up after " + events + " events");
        }
        // cut-end
    }

    public static void main(String[] arguments) {
        try (KimberliteClient client = KimberliteClient.connect("memory:")) {
            StreamId ledger = client.createStream("ledger", DataClass.NON_PHI);
            catchUp(client, ledger);
            deposit(client, ledger);
            withdraw(client, ledger);
            latest(client, ledger);
            catchUp(client, ledger);
        }
    }
}

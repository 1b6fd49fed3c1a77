package com.kimberlite;

import java.time.Duration;

/**
 * Information about a named reader.
 *
 * @param name its name
 * @param principal whose it is
 * @param place where it continues
 * @param lagEvents the events from there on in the streams that it follows, of any type and subject
 * @param lag how long ago the first of them was committed; zero without any
 * @param active whether it has an owner
 */
public record ReaderInfo(
        String name, String principal, Place place, long lagEvents, Duration lag, boolean active) {
    static ReaderInfo read(Invocation.Reader r) {
        String name = r.text();
        String principal = r.text();
        Invocation.Reader at = r.nested();
        Place place = new Place(at.number(), new StreamId(at.number()), at.number());
        boolean active = r.number() != 0;
        return new ReaderInfo(
                name, principal, place, r.number(), Duration.ofMillis(r.number()), active);
    }
}

//! Formats the times of events without the allocation and the generic formatting of chrono.

use chrono::{DateTime, Datelike, NaiveDateTime, TimeDelta, Timelike};

const NS_PER_SECOND: u64 = 1_000_000_000;

/// A time as RFC 3339 in UTC, to the nanosecond.
#[derive(Clone, Copy)]
pub struct TimeText([u8; 30]);

impl TimeText {
    /// Formats a commit time, in nanoseconds since the Unix epoch.
    pub fn of_commit(timestamp_ns: u64) -> TimeText {
        let seconds = TimeDelta::seconds((timestamp_ns / NS_PER_SECOND) as i64);
        let time = DateTime::from_timestamp_nanos((timestamp_ns % NS_PER_SECOND) as i64) + seconds;
        TimeText::new(time.naive_utc())
    }

    /// Formats an event's own time, which may be before 1970.
    pub fn of_attribute(time_ns: i64) -> TimeText {
        TimeText::new(DateTime::from_timestamp_nanos(time_ns).naive_utc())
    }

    fn new(time: NaiveDateTime) -> TimeText {
        // A count of nanoseconds in 64 bits reaches only years of four digits.
        debug_assert!((1000..=9999).contains(&time.year()));
        let mut text = *b"0000-00-00T00:00:00.000000000Z";
        put_digits(&mut text[0..4], time.year().cast_unsigned());
        put_digits(&mut text[5..7], time.month());
        put_digits(&mut text[8..10], time.day());
        put_digits(&mut text[11..13], time.hour());
        put_digits(&mut text[14..16], time.minute());
        put_digits(&mut text[17..19], time.second());
        put_digits(&mut text[20..29], time.nanosecond());
        TimeText(text)
    }

    /// Returns the text, such as `2026-03-01T12:00:00.123456789Z`.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("a time consists of ASCII")
    }
}

fn put_digits(digits: &mut [u8], mut number: u32) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

#[cfg(test)]
mod tests {
    use chrono::SecondsFormat;

    use super::*;

    /// Times equal chrono's, also before 1970 and at both ends of their ranges.
    #[test]
    fn times_are_rfc_3339() {
        let mut random = fastrand::Rng::with_seed(1);
        let others = (0..1_000).map(|_| random.i64(..));
        for ns in [0, -1, i64::MIN, i64::MAX].into_iter().chain(others) {
            let time = DateTime::from_timestamp_nanos(ns);
            let expected = time.to_rfc3339_opts(SecondsFormat::Nanos, true);
            assert_eq!(TimeText::of_attribute(ns).as_str(), expected);
            if let Ok(ns) = u64::try_from(ns) {
                assert_eq!(TimeText::of_commit(ns).as_str(), expected);
            }
        }
        assert_eq!(TimeText::of_commit(u64::MAX).as_str(), "2554-07-21T23:34:33.709551615Z");
    }
}

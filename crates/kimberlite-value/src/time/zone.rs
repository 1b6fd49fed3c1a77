//! Time zones, and the calendar periods in them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use chrono::{Datelike, NaiveDate};

use super::parsed::{NANOS_PER_DAY, NANOS_PER_SECOND, ParsedTime};
use super::text::parse_offset;

const DAY_SECONDS: i64 = 86_400;
const MAX_NAME_BYTES: usize = 64;
/// The time zone database has about 600 names, so only unusual spellings fill the cache.
const MAX_CACHED_ZONES: usize = 1_024;

/// The rules of each zone as the process first read them. All threads use these, so that they agree
/// after an update of the time zone database.
static SHARED: Mutex<BTreeMap<String, tz::TimeZone>> = Mutex::new(BTreeMap::new());
/// Counts how often `SHARED` was full and has been emptied.
static GENERATION: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Copies from one generation of `SHARED`. SQL functions look up their zone for every row, and
    /// would contend for a lock or a shared reference count.
    static COPIES: RefCell<(u64, BTreeMap<Arc<str>, TimeZone>)> = RefCell::default();
}

/// A fixed offset, or a zone from the operating system's time zone database.
#[derive(Clone, Debug)]
pub struct TimeZone {
    /// The name as the user wrote it.
    pub name: Arc<str>,
    rules: Arc<tz::TimeZone>,
}

impl TimeZone {
    /// Says which names are valid.
    pub const ADVICE: &str = "use UTC, an offset such as +01:00, or a name in this system's time \
        zone database (tzdata), such as Europe/Berlin";

    /// Parses `UTC`, `+01:00` or `Europe/Berlin`.
    pub fn parse(name: &str) -> Result<TimeZone, &'static str> {
        Self::cached(name, || match parse_offset(name.as_bytes()) {
            Some(offset) => tz::TimeZone::fixed(offset).ok(),
            None if Self::is_region(name) => tz::TimeZone::from_posix_tz(name).ok(),
            None => None,
        })
        .ok_or(Self::ADVICE)
    }

    fn cached(name: &str, load: impl FnOnce() -> Option<tz::TimeZone>) -> Option<TimeZone> {
        COPIES.with_borrow_mut(|(generation, copies)| {
            let current = GENERATION.load(Ordering::Acquire);
            if std::mem::replace(generation, current) != current {
                copies.clear();
            }
            if let Some(zone) = copies.get(name) {
                return Some(zone.clone());
            }
            let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
            let rules = shared.get(name).cloned().or_else(load)?;
            if shared.len() == MAX_CACHED_ZONES && !shared.contains_key(name) {
                shared.clear();
                GENERATION.fetch_add(1, Ordering::Release);
            }
            shared.insert(name.into(), rules.clone());
            let zone = TimeZone { name: name.into(), rules: Arc::new(rules) };
            copies.insert(zone.name.clone(), zone.clone());
            Some(zone)
        })
    }

    /// Whether a name has the form `Area/City`. Abbreviations are ambiguous, POSIX reads UTC+1 as
    /// one hour behind UTC, and other characters could name a file outside the database.
    pub fn is_region(name: &str) -> bool {
        name.len() <= MAX_NAME_BYTES
            && name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.contains('/')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "/_+-".contains(c))
    }

    /// Whether its clocks always show UTC.
    pub fn is_utc(&self) -> bool {
        (*self.rules).as_ref().local_time_types().iter().all(|kind| kind.ut_offset() == 0)
    }

    fn offset_at_utc(&self, seconds: i64) -> Option<i64> {
        Some(self.rules.find_local_time_type(seconds).ok()?.ut_offset().into())
    }

    /// The offset of a local time in seconds, and whether it is certain. A time that a clock change
    /// repeats or skips gets the offset from before the change.
    pub fn offset_at(&self, local_ns: i128) -> Option<(i64, bool)> {
        let local = seconds_of(local_ns)?;
        let at = |utc| self.offset_at_utc(utc);
        let (before, after) = (at(local - DAY_SECONDS)?, at(local + DAY_SECONDS)?);
        Some(match [before, after].map(|offset| at(local - offset) == Some(offset)) {
            [true, false] => (before, true),
            [false, true] => (after, true),
            _ => (before, before == after),
        })
    }

    /// Converts nanoseconds on this zone's clock to Unix time.
    pub(crate) fn utc_nanos(&self, local_ns: i128) -> Option<i128> {
        Some(local_ns - i128::from(self.offset_at(local_ns)?.0) * NANOS_PER_SECOND)
    }

    /// Converts a time to nanoseconds on this zone's clock. A date is the same in every zone.
    pub fn local_nanos(&self, time: ParsedTime) -> Option<i128> {
        if time.is_date() {
            return Some(time.local_nanos());
        }
        let offset = self.offset_at_utc(seconds_of(time.nanos)?)?;
        Some(time.nanos + i128::from(offset) * NANOS_PER_SECOND)
    }

    /// The Unix time in seconds at which the period that contains `time` starts in this zone.
    pub fn truncate(&self, time: ParsedTime, period: Period) -> Option<i64> {
        let local = self.local_nanos(time)?;
        let day = NaiveDate::from_epoch_days(local.div_euclid(NANOS_PER_DAY).try_into().ok()?)?;
        let first_of = |month0: u32| NaiveDate::from_ymd_opt(day.year(), month0 + 1, 1);
        let first = match period {
            // The offset stays the same, so an hour that a clock change repeats is two periods.
            Period::Minute | Period::Hour if !time.is_date() => {
                let seconds = if period == Period::Hour { 3_600 } else { 60 };
                return seconds_of(time.nanos - local.rem_euclid(seconds * NANOS_PER_SECOND));
            }
            Period::Minute | Period::Hour | Period::Day => day,
            Period::Week => day.week(chrono::Weekday::Mon).checked_first_day()?,
            Period::Month => first_of(day.month0())?,
            Period::Quarter => first_of(day.month0() / 3 * 3)?,
            Period::Year => first_of(0)?,
        };
        seconds_of(self.utc_nanos(i128::from(first.to_epoch_days()) * NANOS_PER_DAY)?)
    }
}

/// Whole seconds, if they are small enough for arithmetic with offsets.
fn seconds_of(nanos: i128) -> Option<i64> {
    let seconds = i64::try_from(nanos.div_euclid(NANOS_PER_SECOND)).ok()?;
    (seconds.unsigned_abs() < 1 << 50).then_some(seconds)
}

/// A unit of `date_trunc`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Period {
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
}

impl Period {
    /// Says which names are valid.
    pub const ADVICE: &str = "use 'minute', 'hour', 'day', 'week', 'month', 'quarter' or 'year'";

    /// The period with this name, in any case.
    pub fn named(name: &[u8]) -> Option<Period> {
        let all = [
            (Self::Minute, "minute"),
            (Self::Hour, "hour"),
            (Self::Day, "day"),
            (Self::Week, "week"),
            (Self::Month, "month"),
            (Self::Quarter, "quarter"),
            (Self::Year, "year"),
        ];
        let found = all.into_iter().find(|(_, own)| own.as_bytes().eq_ignore_ascii_case(name));
        found.map(|(period, _)| period)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offset that this thread uses for a zone whose file now has the offset `on_disk`.
    fn offset(name: &str, on_disk: i32) -> Option<i64> {
        TimeZone::cached(name, || tz::TimeZone::fixed(on_disk).ok())?.offset_at_utc(0)
    }

    /// Threads agree on a zone whose file changes, both before and after the cache overflows. One
    /// test shows both, because the cache belongs to the process.
    #[test]
    fn threads_agree_after_an_update() {
        let elsewhere = |on_disk| std::thread::spawn(move || offset("Test/Zone", on_disk)).join();
        assert_eq!(offset("Test/Zone", 3_600), Some(3_600));
        assert_eq!(elsewhere(7_200).unwrap(), Some(3_600));
        let locked = SHARED.lock().unwrap();
        assert_eq!(offset("Test/Zone", 7_200), Some(3_600), "a repeated lookup needs no lock");
        drop(locked);

        let fill = || {
            for number in 0..3 * MAX_CACHED_ZONES {
                assert_eq!(offset(&format!("Test/{number}"), 0), Some(0));
            }
            COPIES.with_borrow(|(_, copies)| copies.len())
        };
        assert!(std::thread::spawn(fill).join().unwrap() <= MAX_CACHED_ZONES + 1);
        assert!(SHARED.lock().unwrap().len() <= MAX_CACHED_ZONES);
        assert_eq!(elsewhere(7_200).unwrap(), Some(7_200));
        assert_eq!(offset("Test/Zone", 0), Some(7_200));
    }
}

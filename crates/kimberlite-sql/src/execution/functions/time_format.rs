//! The common conversions of SQLite's `strftime`, without allocating.

use std::cell::Cell;

use chrono::{DateTime, Datelike, NaiveDateTime, Timelike, Weekday};

const MAX_BYTES: usize = 64;

/// Formats a date as `2026-01-31`. Consecutive events usually share one, so the last is reused.
pub(super) fn format_date(unix_ms: i64) -> Option<[u8; 10]> {
    thread_local!(static LAST: Cell<(i64, [u8; 10])> = const { Cell::new((0, *b"1970-01-01")) });
    let day = unix_ms.div_euclid(86_400_000);
    if LAST.get().0 != day {
        LAST.set((day, FormattedTime::new(b"%Y-%m-%d", unix_ms)?.as_bytes().try_into().ok()?));
    }
    Some(LAST.get().1)
}

/// A formatted time.
pub(super) struct FormattedTime {
    bytes: [u8; MAX_BYTES],
    len: usize,
}

impl FormattedTime {
    /// `None` for what is left to SQLite: rare conversions, empty or long results, and years
    /// outside 1 to 9999.
    pub(super) fn new(format: &[u8], unix_ms: i64) -> Option<FormattedTime> {
        let time = DateTime::from_timestamp_millis(unix_ms)?.naive_utc();
        if format.is_empty() || !(1..=9_999).contains(&time.year()) {
            return None;
        }
        let mut text = FormattedTime { bytes: [0; MAX_BYTES], len: 0 };
        text.push_format(format, &time)?;
        Some(text)
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    fn push_format(&mut self, format: &[u8], time: &NaiveDateTime) -> Option<()> {
        let mut format = format.iter().copied();
        while let Some(byte) = format.next() {
            match byte {
                0 => return None,
                b'%' => self.push_conversion(format.next()?, time)?,
                _ => self.push(byte)?,
            }
        }
        Some(())
    }

    fn push_conversion(&mut self, conversion: u8, time: &NaiveDateTime) -> Option<()> {
        let week = |first_day| (time.ordinal0() + 7 - time.weekday().days_since(first_day)) / 7;
        match conversion {
            b'Y' => self.push_digits::<4>(time.year().unsigned_abs()),
            b'm' => self.push_digits::<2>(time.month()),
            b'd' => self.push_digits::<2>(time.day()),
            b'H' => self.push_digits::<2>(time.hour()),
            b'M' => self.push_digits::<2>(time.minute()),
            b'S' => self.push_digits::<2>(time.second()),
            b'f' => {
                self.push_format(b"%S.", time)?;
                self.push_digits::<3>(time.nanosecond() / 1_000_000)
            }
            b's' => {
                let seconds = u32::try_from(time.and_utc().timestamp()).ok();
                self.push_digits::<10>(seconds.filter(|seconds| *seconds >= 1_000_000_000)?)
            }
            b'F' => self.push_format(b"%Y-%m-%d", time),
            b'T' => self.push_format(b"%H:%M:%S", time),
            b'R' => self.push_format(b"%H:%M", time),
            b'j' => self.push_digits::<3>(time.ordinal()),
            b'u' => self.push_digits::<1>(time.weekday().number_from_monday()),
            b'w' => self.push_digits::<1>(time.weekday().num_days_from_sunday()),
            b'U' => self.push_digits::<2>(week(Weekday::Sun)),
            b'W' => self.push_digits::<2>(week(Weekday::Mon)),
            b'V' => self.push_digits::<2>(time.iso_week().week()),
            b'G' => self.push_digits::<4>(time.iso_week().year().unsigned_abs()),
            b'%' => self.push(b'%'),
            _ => None,
        }
    }

    fn push_digits<const WIDTH: usize>(&mut self, mut number: u32) -> Option<()> {
        for digit in self.bytes.get_mut(self.len..self.len + WIDTH)?.iter_mut().rev() {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
        self.len += WIDTH;
        Some(())
    }

    fn push(&mut self, byte: u8) -> Option<()> {
        *self.bytes.get_mut(self.len)? = byte;
        self.len += 1;
        Some(())
    }
}

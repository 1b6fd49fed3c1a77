//! The statements behind the privacy reports. The console bundles the same files, so that both
//! produce the same reports.

pub(crate) mod inventory;
pub(crate) mod unmatched;

use std::collections::HashSet;

use kimberlite::Value;

/// Each event of the subjects: its fields as a JSON object, and its data.
pub(crate) const EVENTS_SQL: &str = include_str!("events.sql");

/// The access report of a subject's request.
pub(crate) const ACCESSES_SQL: &str = include_str!("accesses.sql");

/// One row for each subject that a caller accessed in a period, with the strongest value of `seen`,
/// which is the first alphabetically. An `incomplete` row covers all earlier times, so one that
/// follows the period is included. If its last parameter is true, writes have rows too.
pub(crate) const SUBJECTS_SQL: &str = include_str!("subjects.sql");

/// The stored spellings of the subjects, and whether each has events in an audited stream.
pub(crate) const INVENTORY_SQL: &str = include_str!("inventory.sql");

/// The readers without removal notices that the erasure call with a reference and position found.
pub(crate) const UNNOTIFIED_SQL: &str = include_str!("unnotified.sql");

/// The warning for a report that has a row for which [`is_gap`] is true.
pub(crate) const GAP_WARNING: &str = "the report may be incomplete after an erasure, expiry, \
    migration, restore or repair; see the rows that are incomplete or have 0 events";

/// Whether a row of `_access` stands for accesses that the trail can no longer show.
pub(crate) fn is_gap(seen: Option<&str>, stream: Option<&str>, events: Option<i64>) -> bool {
    let is_of_trail = matches!(stream, Some("_access" | "_audit"));
    seen == Some("incomplete") || (events == Some(0) && !is_of_trail)
}

/// The subjects in the order given, without repeats.
pub(crate) fn distinct(subjects: &[String]) -> Vec<&str> {
    let mut seen = HashSet::new();
    subjects.iter().map(String::as_str).filter(|subject| seen.insert(*subject)).collect()
}

/// Replaces `{subjects}` with a parameter for each subject, and returns their values.
pub(crate) fn bind_subjects(sql: &str, subjects: &[&str]) -> (String, Vec<Value>) {
    let values = subjects.iter().map(|subject| Value::String(subject.to_string()));
    (sql.replace("{subjects}", &vec!["?"; subjects.len()].join(", ")), values.collect())
}

//! The statements behind the privacy reports. The console bundles the same files, so that both
//! produce the same reports.

use std::collections::HashSet;

use kimberlite::Value;

/// Each event of the subjects: its fields as a JSON object, and its data.
pub(crate) const EVENTS_SQL: &str = include_str!("events.sql");

/// The access report of a subject's request.
pub(crate) const ACCESSES_SQL: &str = include_str!("accesses.sql");

/// The readers without removal notices that the erasure call with a reference and position found.
pub(crate) const UNNOTIFIED_SQL: &str = include_str!("unnotified.sql");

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

//! The parts of a command, which `load_histories` and `commit_command` share.

use crate::attributes::check_name;
use crate::error::Error;
use crate::generated_contract::{DataClass, ErrorCode, limit};
use crate::generated_messages::{CommandPart, HistoryVersion};

impl Copy for HistoryVersion {}

impl Eq for HistoryVersion {}

impl HistoryVersion {
    /// The offset of the state's last event, if it has any.
    pub const fn last(&self) -> Option<u64> {
        if self.last_timestamp_ns == 0 { None } else { Some(self.last_offset) }
    }
}

impl CommandPart {
    /// The data class with which a missing stream is created.
    pub fn created_class(&self) -> Option<DataClass> {
        DataClass::from_number(self.data_class)
            .filter(|_| self.creates_stream && self.stream_id == 0)
    }

    /// Rejects parts that no state of the database would allow.
    pub fn check_all(parts: &[CommandPart]) -> Result<(), Error> {
        let count = parts.len() as u64;
        if count == 0 {
            return Err(Error::invalid("a command needs at least one part"));
        } else if count > limit::SUBJECT_CONDITIONS {
            return Err(Error::limit("the number of parts", count, limit::SUBJECT_CONDITIONS));
        }
        parts.iter().try_for_each(CommandPart::check)?;
        CommandPart::check_distinct(parts, |a, b| {
            parts[a].stream_id == parts[b].stream_id
                && (parts[a].stream_id != 0 || parts[a].stream == parts[b].stream)
        })
    }

    /// Rejects two parts with the same events, which would each decide without the other's new
    /// ones. `is_same_stream` takes the indexes of two parts.
    #[doc(hidden)]
    pub fn check_distinct(
        parts: &[CommandPart],
        is_same_stream: impl Fn(usize, usize) -> bool,
    ) -> Result<(), Error> {
        for (index, CommandPart { subject, .. }) in parts.iter().enumerate() {
            let overlaps = |other: &usize| {
                let others = &parts[*other].subject;
                is_same_stream(*other, index)
                    && (subject.is_empty() || others.is_empty() || subject == others)
            };
            if let Some(other) = (0..index).find(overlaps) {
                return Err(Error::invalid(format!(
                    "parts {other} and {index} share events; each needs its own subject or stream"
                )));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Error> {
        let name_bytes = self.stream.len() as u64;
        if self.stream_id == 0 && name_bytes == 0 {
            return Err(Error::invalid("the stream name is empty"));
        } else if name_bytes > limit::STREAM_NAME_BYTES {
            let what = "the length of the stream name in bytes";
            return Err(Error::limit(what, name_bytes, limit::STREAM_NAME_BYTES));
        }
        if self.creates_stream && DataClass::from_number(self.data_class).is_none() {
            let detail = format!("data class {} is unknown", self.data_class);
            return Err(Error::new(ErrorCode::InvalidDataClass, detail));
        }
        if !self.subject.is_empty() {
            check_name("the subject", &self.subject)?;
        }
        let types = self.summary_types.len() as u64;
        if types > limit::FILTER_VALUES {
            return Err(Error::limit("the number of summary types", types, limit::FILTER_VALUES));
        }
        self.summary_types.iter().try_for_each(|name| check_name("a summary type", name))
    }
}

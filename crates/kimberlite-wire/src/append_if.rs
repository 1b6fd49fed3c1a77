//! Appends and transactions that are idempotent or have subject conditions.

use crate::attributes::check_name;
use crate::error::Error;
use crate::generated_contract::limit;
use crate::generated_messages::{AppendIfRequest, SubjectCondition};

impl SubjectCondition {
    /// A condition on the stream that is appended to. `since_offset` is the resume offset of the
    /// forward read that the decision is based on, or 0 if the subject must be new.
    pub fn new(subject: impl Into<String>, since_offset: impl Into<u64>) -> SubjectCondition {
        let (subject, since_offset) = (subject.into(), since_offset.into());
        SubjectCondition { stream_id: 0, since_offset, subject }
    }

    /// The same condition on this stream. A transaction's conditions require one.
    pub fn in_stream(self, stream: impl Into<u64>) -> SubjectCondition {
        SubjectCondition { stream_id: stream.into(), ..self }
    }
}

impl Eq for SubjectCondition {}

impl AppendIfRequest {
    /// The stream of an append; 0 for a transaction.
    pub const fn stream_id(&self) -> u64 {
        match self.appends.as_slice() {
            [only] if !self.is_transaction => only.stream_id,
            _ => 0,
        }
    }

    /// The field that [`AppendIfRequest::stream_id`] returns.
    pub(crate) fn stream_id_mut(&mut self) -> Option<&mut u64> {
        self.appends.first_mut().filter(|_| !self.is_transaction).map(|only| &mut only.stream_id)
    }

    /// Validates the subject conditions.
    pub fn check_conditions(&self) -> Result<(), Error> {
        let count = self.conditions.len() as u64;
        if count > limit::SUBJECT_CONDITIONS {
            return Err(Error::limit("the number of conditions", count, limit::SUBJECT_CONDITIONS));
        }
        for condition in &self.conditions {
            check_name("a condition's subject", &condition.subject)?;
            if self.is_transaction && condition.stream_id == 0 {
                return Err(Error::invalid(
                    "a condition has no stream; a transaction requires one",
                ));
            }
        }
        Ok(())
    }
}
